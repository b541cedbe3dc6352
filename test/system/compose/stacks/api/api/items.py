import os
import sqlite3

db = sqlite3.connect("/state/items.db", autocommit=True)
db.execute("CREATE TABLE IF NOT EXISTS items (id TEXT)")


def app(request, respond):
    if request["REQUEST_METHOD"] == "POST":
        text = os.path.basename(request["PATH_INFO"])
        db.execute("INSERT INTO items VALUES (?)", [text])
    else:
        text = os.environ["RELEASE"] + str(db.execute("SELECT id FROM items").fetchall())
    respond("200 OK", [])
    return [text.encode()]
