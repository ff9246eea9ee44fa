// Drives an engine for Node.js, which NODE_PATH finds. support/engines.py has the protocol.
//
//     node engine.js PACKAGE

const fs = require("fs");
const readline = require("readline");

const name = process.argv[2];
const open = {
  "@tursodatabase/database": async (path) => {
    const db = await (await import(require.resolve(name))).connect(path);
    return { all: async (sql) => (await db.prepare(sql)).all(), close: () => db.close() };
  },
  "node-sqlite3-wasm": async (path) => new (require(name).Database)(path),
}[name];
const connections = new Map();

async function execute(path, statement) {
  if (!connections.has(path)) connections.set(path, await open(path));
  const db = connections.get(path);
  if (statement !== "CLOSE") return (await db.all(statement)).map((row) => Object.values(row).join("|"));
  connections.delete(path);
  await db.close();
  return [];
}

async function answer(path, ...statements) {
  const rows = [];
  for (const statement of statements) {
    try {
      rows.push(...(await execute(path, statement)));
    } catch (error) {
      return ["error", `${statement.slice(0, 40)}: ${error.message.replace(/\s+/g, " ")}`];
    }
  }
  return ["ok", ...rows];
}

// Returns when the pipe has the line, so that no acknowledgment waits in this process for a later commit.
const reply = (words) => new Promise((done) => process.stdout.write(words.join("\t") + "\n", done));

(async () => {
  await reply(["ok", JSON.parse(fs.readFileSync(`${process.env.NODE_PATH}/${name}/package.json`)).version]);
  for await (const line of readline.createInterface({ input: process.stdin })) {
    await reply(await answer(...line.split("\t")));
  }
})();
