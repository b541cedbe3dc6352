/** A project's access rules and its `.fndignore` hold, however it is deployed. */
import { afterAll, expect, test } from 'bun:test'
import { openServer } from '../api/access/server.ts'
import { InProcessWorkspace } from './in-process-workspace.ts'

const fnd = await openServer()
afterAll(() => fnd.close())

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

test('a project deploys once its .fndignore names the protected files', async () => {
  const project = 'name: club\nservices: { site: { code: www } }'
  using user = new InProcessWorkspace(fnd, { ...site, 'app.yaml': project })
  const message = await user.fails('deploy --no-check')
  expect(message).toContain(refusal)
  expect(message).toContain('private: true')
  user.write({ '.fndignore': '/www/staff\n' })
  expect((await user.run('deploy --no-check')).stderr).toContain('left out (.fndignore): staff')
})
