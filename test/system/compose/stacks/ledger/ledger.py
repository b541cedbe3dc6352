import os
import pathlib

import psycopg


def app(request, respond):
    password = pathlib.Path("/run/secrets/db-password").read_text().strip()
    with psycopg.connect(host="db", user="postgres", password=password) as db:
        if request["REQUEST_METHOD"] == "POST":
            text = os.path.basename(request["PATH_INFO"])
            db.execute("INSERT INTO items VALUES (%s)", [text])
        else:
            text = os.environ["RELEASE"] + str(db.execute("SELECT id FROM items").fetchall())
    respond("200 OK", [])
    return [text.encode()]
