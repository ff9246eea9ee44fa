"""Django's SQLite backend with BEGIN IMMEDIATE. From Django 5.1 on, the option "transaction_mode" does this."""

from django.db.backends.sqlite3 import base


class DatabaseWrapper(base.DatabaseWrapper):
    def _start_transaction_under_autocommit(self):
        self.cursor().execute("BEGIN IMMEDIATE")
