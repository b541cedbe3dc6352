import { db } from './db.js'

function showEntries() {
  const entries = db.query("SELECT text FROM entries WHERE state = 'approved' ORDER BY id").all()
  const page = `<!doctype html>
<title>Guestbook</title>
<form method="post"><input name="text" aria-label="Entry" required> <button>Sign</button></form>
${entries.map(({ text }) => `<p>${Bun.escapeHTML(text)}</p>\n`).join('')}`
  return new Response(page, { headers: { 'content-type': 'text/html; charset=utf-8' } })
}

async function addEntry(request) {
  const text = new URLSearchParams(await request.text()).get('text')?.trim()
  if (!text) return new Response('The field "text" is missing.\n', { status: 400 })
  db.run('INSERT INTO entries (text) VALUES (?)', [text])
  return new Response('Thank you. Your entry appears once it is approved.\n', { status: 202 })
}

function checkHealth() {
  db.query('SELECT 1 FROM entries LIMIT 1').get()
  return new Response('ok\n')
}

Bun.serve({
  port: process.env.PORT,
  maxRequestBodySize: 4096,
  routes: { '/': { GET: showEntries, POST: addEntry }, '/healthz': checkHealth },
})
