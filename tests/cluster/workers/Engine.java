// Drives SQLJet. support/engines.py has the protocol.
//
// SQLJet has an API for tables, and runs no SQL. This program translates the statements of support/durability.py.

import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.tmatesoft.sqljet.core.SqlJetException;
import org.tmatesoft.sqljet.core.SqlJetTransactionMode;
import org.tmatesoft.sqljet.core.SqlJetVersion;
import org.tmatesoft.sqljet.core.internal.SqlJetPagerJournalMode;
import org.tmatesoft.sqljet.core.internal.SqlJetSafetyLevel;
import org.tmatesoft.sqljet.core.schema.SqlJetConflictAction;
import org.tmatesoft.sqljet.core.table.ISqlJetCursor;
import org.tmatesoft.sqljet.core.table.SqlJetDb;
import org.tmatesoft.sqljet.core.table.SqlJetTimeoutBusyHandler;

public class Engine {
    static final Map<String, SqlJetDb> connections = new HashMap<>();
    static final List<String> reply = new ArrayList<>();

    static void pragma(SqlJetDb db, String name, String value) throws SqlJetException {
        switch (name) {
            case "busy_timeout" -> db.setBusyHandler(new SqlJetTimeoutBusyHandler(Integer.parseInt(value)));
            case "cache_size" -> db.setCacheSize(Integer.parseInt(value));
            case "synchronous" -> db.setSafetyLevel(SqlJetSafetyLevel.valueOf(value.toUpperCase(Locale.ROOT)));
            case "journal_mode" -> {
                db.setJournalMode(SqlJetPagerJournalMode.valueOf(value.toUpperCase(Locale.ROOT)));
                reply.add(db.getJournalMode().name().toLowerCase(Locale.ROOT));
            }
            default -> throw new IllegalArgumentException(name);
        }
    }

    static Object select(SqlJetDb db) throws SqlJetException {
        ISqlJetCursor rows = db.getTable("t").open();
        for (; !rows.eof(); rows.next()) {
            reply.add(rows.getInteger("id") + "|" + rows.getString("body"));
        }
        rows.close();
        return null;
    }

    static void execute(String path, String statement) throws SqlJetException {
        if (!connections.containsKey(path)) {
            connections.put(path, SqlJetDb.open(new File(path), true));
        }
        SqlJetDb db = connections.get(path);
        String[] words = statement.split("[ =(,')]+");
        switch (words[0]) {
            case "PRAGMA" -> pragma(db, words[1], words[2]);
            case "CREATE" -> db.createTable(statement);
            case "BEGIN" -> db.beginTransaction(SqlJetTransactionMode.WRITE);
            case "REPLACE" -> db.getTable("t").insertOr(SqlJetConflictAction.REPLACE, Long.valueOf(words[4]), words[5]);
            case "COMMIT" -> db.commit();
            case "ROLLBACK" -> db.rollback();
            case "SELECT" -> db.runReadTransaction(Engine::select);
            case "CLOSE" -> connections.remove(path).close();
            default -> throw new IllegalArgumentException(statement);
        }
    }

    public static void main(String[] arguments) throws Exception {
        System.out.println("ok\t" + SqlJetVersion.getVersionString().split("_")[0]);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null;) {
            String[] fields = line.split("\t");
            reply.clear();
            reply.add("ok");
            try {
                for (int i = 1; i < fields.length; i++) {
                    execute(fields[0], fields[i]);
                }
                System.out.println(String.join("\t", reply));
            } catch (SqlJetException error) {
                System.out.println("error\t" + error.toString().replaceAll("\\s+", " "));
            }
        }
    }
}
