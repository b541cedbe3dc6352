// Bun's PostgreSQL client connects to DATABASE_URL.
import { sql } from 'bun'

await sql`CREATE TABLE IF NOT EXISTS notes (id serial PRIMARY KEY, text text NOT NULL)`

async function listNotes() {
  return Response.json(await sql`SELECT id, text FROM notes ORDER BY id`)
}

async function addNote(request) {
  const text = await request.text()
  if (text === '') return new Response('Send the note as the request body.\n', { status: 400 })
  const [note] = await sql`INSERT INTO notes (text) VALUES (${text}) RETURNING id, text`
  return Response.json(note, { status: 201 })
}

Bun.serve({
  port: 3000,
  maxRequestBodySize: 4096,
  routes: { '/': { GET: listNotes, POST: addNote } },
})
