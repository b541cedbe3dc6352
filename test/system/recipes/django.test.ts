/** Follows django.md, and then nightly-command.md, which adds to the same project. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { until } from '../../until.ts'
import { Receiver } from '../../webhook/receiver.ts'
import { install } from './images.ts'
import { Page } from './page.ts'
import { fieldOf, Reader, recipeMs, startServer, waitMs } from './reader.ts'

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

  reader.write(page.files('nightly.py'))
  reader.write({ 'app.yaml': `${await reader.run('cat app.yaml')}\n${page.file('app.yaml')}` })
  const deployed = await reader.run(page.take('Schedule it'))
  expect(deployed).toMatch(/cleanup.*Europe\/Berlin/)
  expect(deployed).not.toContain('warning:')
  const { id } = JSON.parse(await reader.run('fnd fns show polls/nightly --json'))
  expect(await reader.statusOf(`https://fn.example.com/invoke/${id}`, '-X POST')).toBe(401)

  const [start, inspect] = [page.take('Try it now'), page.take('Try it now')]
  await reader.run(start)
  await reader.waitFor(inspect, /\bdone\b/)
  await sql(`${addExpired}; DROP TABLE django_session`)

  await using chat = new Receiver()
  const hook = { 'https://chat.example.com/hooks/abc': chat.url }
  await reader.run(page.take('Get a message when it fails', hook))
  await reader.run(start)
  const message = await until(() => chat.messages[0], 'the failure is posted', waitMs)
  expect(message.text).toBe('The nightly cleanup of polls has failed.')
  expect(chat.contentType).toStartWith('application/json')
  await reader.waitFor(inspect, /\bfailed\b.*"django_session" does not exist/s)
  page.expectAllUsed()
}

test('Django logs its administrator in, and a schedule clears its sessions', async () => {
  await using server = await startServer({ images: ['python:3.13-slim', 'postgres:17'] })
  const reader = new Reader(server)
  await followDjango(reader)
  await followNightlyCommand(reader)
})
