import { Database } from 'bun:sqlite'

export const db = new Database('data/guestbook.db')
// Several processes write to the file, so each must wait for the locks of the others.
db.run('PRAGMA busy_timeout = 5000')
