/** Follows django.md, and then nightly-command.md, which adds to the same project. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { install } from './images.ts'
import { Page } from './page.ts'
import { fieldOf, Reader, recipeMs, startServer } from './reader.ts'

setDefaultTimeout(recipeMs)

async function followDjango(reader: Reader): Promise<void> {
  const page = new Page('django')
  await reader.run(`cp -a ${await install('django')}/app/. .`)
  reader.write(page.files('requirements.txt', 'mysite/production.py', 'app.yaml'))
  reader.write(page.files('Dockerfile', '.dockerignore'))
  expect(await reader.run(page.take('Deploy it'))).not.toContain('warning:')

  const password = crypto.randomUUID()
  await reader.type(
    page.take('Run a management command'),
    ['Username', 'admin'],
    ['Email address:', ''],
    ['Password:', password],
    ['(again):', password],
  )
  const site = 'https://polls.example.com'
  const token = fieldOf(await reader.visit(`${site}/admin/`), 'csrfmiddlewaretoken')
  const fields = `username=admin&password=${password}&next=/admin/&csrfmiddlewaretoken=${token}`
  const admin = await reader.visit(`${site}/admin/login/`, `-d '${fields}' -H 'Origin: ${site}'`)
  expect(admin).toContain('Site administration')
  expect(await reader.statusOf(`${site}/static/admin/css/base.css`)).toBe(200)
  expect(await reader.statusOf(`${site}/missing`)).toBe(404)
  await reader.waitFor('fnd logs polls/web', /Not Found: \/missing/)
  page.expectAllUsed()
}

async function followNightlyCommand(reader: Reader): Promise<void> {
  const page = new Page('nightly-command')
  const sql = (query: string) =>
    reader.run(`fnd exec polls/db -- psql -h db -U postgres -Atc "${query}"`)
  // The key is unique, so this fails unless the command has removed the last such session.
  const addExpired = "INSERT INTO django_session VALUES ('expired', '', '2020-01-01')"
  await sql(addExpired)
  await reader.run(page.take('Run it once'))
  await sql(addExpired)

  expect(await reader.run(page.take('Schedule it'))).toMatch(/cleanup.*Europe\/Berlin/)
  // The block belongs to the service `web`, and the file that results has the same schedule.
  const project = await reader.run('cat app.yaml')
  reader.write({ 'app.yaml': project.replace(/^ {2}web:\n/m, `$&${page.file('app.yaml')}\n`) })
  expect(await reader.run('fnd diff')).toContain('no changes')

  const [start, inspect] = [page.take('Try it now'), page.take('Try it now')]
  await reader.run(start)
  await reader.waitFor(inspect, /\bdone\b/)
  await sql(`${addExpired}; DROP TABLE django_session`)

  await reader.run(start)
  await reader.waitFor(inspect, /\bfailed\b.*"django_session" does not exist/s)
  expect(await reader.run(page.take('When it fails'))).toContain('schedule cleanup of polls/web')
  page.expectAllUsed()
}

test('Django logs its administrator in, and a schedule clears its sessions', async () => {
  await using server = await startServer({ images: ['python:3.13-slim', 'postgres:17'] })
  const reader = new Reader(server)
  await followDjango(reader)
  await followNightlyCommand(reader)
})
