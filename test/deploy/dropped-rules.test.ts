/** A project's access rules and its `.fndignore` hold, however it is deployed. */
import { expect, test } from 'bun:test'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from './in-process-workspace.ts'

const fnd = await serverOfFile()

const site = {
  'www/index.html': '',
  'www/staff/pay.html': '',
  'www/staff/.htaccess': 'Require valid-user',
}
const refusal = 'www/staff/.htaccess may keep visitors from /staff/pay.html'

test('a directory with a rule deploys only while it is private', async () => {
  using user = new InProcessWorkspace(fnd, site)
  const deploy = 'deploy www --app single --no-check'
  expect(await user.fails(deploy)).toContain(refusal)
  await user.ok(`${deploy} --private`)
  await user.ok(deploy)
  expect(await user.fails(`${deploy} --no-private`)).toContain(refusal)
})

const ofServer = 'would be public: staff/.htaccess may keep visitors from /staff/pay.html'

test.each([
  ['private', '--private', 'fns update private/www --no-private'],
  ['jwt', '--annotation fnd.io/jwt-key=key', 'fns update jwt/www --annotation fnd.io/jwt-key='],
])('an update does not remove the only protection of a %s site', async (app, flag, update) => {
  using user = new InProcessWorkspace(fnd, site)
  await user.ok(`deploy www --app ${app} --no-check ${flag}`)
  const message = await user.fails(update)
  expect(message).toContain(`${app}/www ${ofServer}`)
  expect(message).toContain('name the protected files in .fndignore')
  expect((await fnd.send('', `GET /t/${app}/www/staff/pay.html`)).status).toBe(401)
})

test('the invoke key of the app protects too, and then stays', async () => {
  using user = new InProcessWorkspace(fnd, site)
  await user.ok('deploy www --app keyed --no-check --private')
  const { id } = await user.json('apps inspect keyed')
  const setKey = (key: string) =>
    fnd.send(fnd.root, `PUT /v2/apps/${id}`, { annotations: { 'fnd.io/invoke-key': key } })
  expect((await setKey('k'.repeat(32))).status).toBe(200)
  await user.ok('deploy www --app keyed --no-check --no-private')
  expect((await setKey('')).text).toContain(ofServer)
})

test('a site opens after its version with a rule is gone, and cannot go back to it', async () => {
  using user = new InProcessWorkspace(fnd, site)
  const deploy = 'deploy www --app later --no-check'
  const open = 'fns update later/www --no-private'
  await user.ok(`${deploy} --private`)
  user.write({ 'www/.fndignore': 'staff\n' })
  expect(await user.fails(`${deploy} --no-private`)).toContain('finish the deploy before')
  await user.ok(deploy)
  const { id } = await user.json('fns inspect later/www')
  const split = (shares: object) => fnd.send(fnd.root, `PUT /fnd/v1/fns/${id}/traffic`, { shares })
  expect((await split({ 1: 10 })).status).toBe(200)
  expect(await user.fails(open)).toContain(ofServer)
  expect((await split({})).status).toBe(200)
  await user.ok(open)
  expect((await split({ 1: 10 })).text).toContain(ofServer)
  expect(await user.fails('rollback later/www')).toContain(ofServer)
  expect((await fnd.send('', 'GET /t/later/www/staff/pay.html')).status).toBe(404)
})

test('the URL of a version with a rule works only while the site is private', async () => {
  using user = new InProcessWorkspace(fnd, site)
  const deploy = 'deploy www --app shared --no-check'
  await user.ok(`${deploy} --private`)
  user.write({ 'www/.fndignore': 'staff\n' })
  await user.ok(deploy)
  user.write({ 'www/index.html': 'third' })
  await user.ok(deploy)
  const { id } = await user.json('fns inspect shared/www')
  const { items } = JSON.parse((await fnd.send(fnd.root, `GET /fnd/v1/fns/${id}/versions`)).text)
  const statusOf = async (token: string, number: number, file: string) => {
    const { pathname } = new URL(
      items.find((one: { version: number }) => one.version === number).url,
    )
    return (await fnd.send(token, `GET ${pathname.replace(/\/$/, '')}/${file}`)).status
  }
  expect(await statusOf(fnd.root, 1, 'staff/pay.html')).toBe(200)
  await user.ok('fns update shared/www --no-private')
  expect(await statusOf('', 1, 'staff/pay.html')).toBe(404)
  expect(await statusOf('', 2, '')).toBe(200)
  await user.ok('fns update shared/www --private')
  expect(await statusOf(fnd.root, 1, 'staff/pay.html')).toBe(200)
})

test('a function behind a middleware stays private', async () => {
  using user = new InProcessWorkspace(fnd, {
    'package.json': '{}',
    'functions/_middleware.js': 'export const onRequest = () => new Response("", { status: 401 })',
    'functions/pay.js': 'export const onRequest = () => new Response("pay")',
  })
  await user.ok('deploy functions/pay.js --app pages --name pay --no-check --private')
  const message = await user.fails('fns update pages/pay --no-private')
  expect(message).toContain('_middleware.js may keep visitors from this code')
})

test('a project deploys once its .fndignore names the protected files', async () => {
  const project = 'name: club\nservices: { site: { code: www } }'
  using user = new InProcessWorkspace(fnd, { ...site, 'app.yaml': project })
  const message = await user.fails('deploy --no-check')
  expect(message).toContain(refusal)
  expect(message).toContain('private: true')
  user.write({ '.fndignore': '/www/staff\n' })
  expect((await user.run('deploy --no-check')).stderr).toContain('left out (.fndignore): staff')
})
