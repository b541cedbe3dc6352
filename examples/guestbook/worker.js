// Approves new entries, and rejects those with a link.
import { db } from './db.js'

// A deploy sends SIGTERM. The worker then finishes its current entries, and exits.
let isStopping = false
process.on('SIGTERM', () => {
  isStopping = true
})

while (!isStopping) {
  const pending = db.query("SELECT id, text FROM entries WHERE state = 'pending'").all()
  for (const { id, text } of pending) {
    const state = /https?:\/\//i.test(text) ? 'rejected' : 'approved'
    db.run('UPDATE entries SET state = ? WHERE id = ?', [state, id])
    console.log(`entry ${id} is ${state}`)
  }
  await Bun.sleep(1000)
}
