// Runs once in each deploy, before the new version starts.
import { db } from './db.js'

db.run('PRAGMA journal_mode = WAL')
db.run(`CREATE TABLE IF NOT EXISTS entries (
  id INTEGER PRIMARY KEY,
  text TEXT NOT NULL,
  state TEXT NOT NULL DEFAULT 'pending'
)`)
console.log('the database is up to date')
