/* Names that change, of databases and directories. */
#ifndef WALREPL_DB_NAME_H
#define WALREPL_DB_NAME_H

/* One that something has, or had: whoever reads it needs no lock, as long as that lives. */
struct wrep_name {
	struct wrep_name *former;
	char text[];
};

/* Make `text` the newest of `*names`. What it is now, or NULL: no memory, nothing has changed. */
const char *wrep_name_add(struct wrep_name **names, const char *text);
/* The name whose text wrep_name_add() has returned. */
struct wrep_name *wrep_name_of(const char *text);
void wrep_names_free(struct wrep_name *names);

#endif
