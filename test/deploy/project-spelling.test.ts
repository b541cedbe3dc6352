/** Project files in any letter case, and invalid values that the server would refuse too. */
import { expect, test } from 'bun:test'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from './in-process-workspace.ts'

const fnd = await serverOfFile()
const site = { 'site/index.html': 'hello' }
const project = 'name: shop\nservices:\n  web: { code: site }\n'

test.each([
  ['app.YAML', 'app.YAML', project],
  ['App.yml', '.', project],
  ['FUNC.YAML', '.', 'name: web\ncode: site\n'],
  ['Func.Json', 'Func.Json', '{ "name": "web", "code": "site" }'],
])('%s is read by a diff of %s', async (name, path, text) => {
  using work = new InProcessWorkspace(fnd, { ...site, [name]: text })
  expect(await work.ok(`diff ${path} --app shop`)).toContain('shop/web')
})

test('a static site does not publish its project file', async () => {
  const files = { 'index.html': '', 'APP.YAML': 'name: own\nservices:\n  web: { code: . }\n' }
  using work = new InProcessWorkspace(fnd, files)
  await work.ok('deploy')
  expect((await fetch(`${fnd.url}/t/own/web/index.html`)).status).toBe(200)
  expect((await fetch(`${fnd.url}/t/own/web/APP.YAML`)).status).toBe(404)
})

test('a Compose file and a Procfile are found in any case', async () => {
  const files = { 'Docker-Compose.YML': '', procfile: 'web node a.js', 'index.js': '' }
  using work = new InProcessWorkspace(fnd, files)
  const stderr = await work.fails('deploy . --start x')
  expect(stderr).toContain('Docker-Compose.YML is read only if you name it')
  expect(stderr).toContain('procfile:1')
})

test.each(['.', 'app.yaml', 'App.yaml'])(
  'two spellings are refused in a deploy of %s',
  async path => {
    using work = new InProcessWorkspace(fnd, { ...site, 'app.yaml': project, 'App.yaml': project })
    const { code, stderr } = await work.run(`deploy ${path}`)
    expect(stderr).toContain('App.yaml and app.yaml differ only in letter case')
    expect(code).toBe(2)
  },
)

test.each([
  ['start_timeout: 0', 'services.web.start_timeout must be a whole number from 1'],
  ['timeout: 9999', 'services.web.timeout must be'],
  ['tcp: [70000]', 'services.web.tcp.0 must'],
  ['host: 5', 'services.web.host must be a lowercase host name'],
  ['triggers: [{ source: /a, methods: [G3T] }]', 'services.web.triggers.0.methods must'],
  ['schedules: { night: "61 * * * *" }', 'services.web.schedules.night '],
  ['depends_on: [api]', 'depends_on has a cycle: web -> api -> web'],
  ['depends_on: [nobody]', 'web depends on nobody'],
  ['min_instances: 3\n    max_instances: 2', 'fnd.io/min-instances (3) is above'],
  ['instances: 2\n    volumes: [data]', 'web cannot have instances: 2, because it has a volume'],
])('%j is refused with its line', async (field, message) => {
  const api = '  api: { code: site, depends_on: [web] }\n'
  const text = `name: shop\nservices:\n  web:\n    code: site\n    ${field}\n${api}`
  using work = new InProcessWorkspace(fnd, { ...site, 'app.yaml': text })
  const { code, stderr } = await work.run('deploy')
  expect(stderr).toContain(`app.yaml:5: ${message}`)
  expect(code).toBe(2)
})
