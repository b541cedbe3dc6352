// Runs every night. A scheduled command must be safe to run twice, as this one is.
import { db } from './db.js'

const { changes } = db.run("DELETE FROM entries WHERE state = 'rejected'")
console.log(`rejected entries deleted: ${changes}`)
