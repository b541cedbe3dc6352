import { expect, test } from 'bun:test'
import { runInProcess } from './in-process.ts'

const scale =
  'for workers: fnd fns scale <app>/<service> worker=3; ' +
  'for web instances on each node: fnd fns update <app>/<service> --min-instances 2'

test.each([
  [
    'ps -a shop',
    'fnd fns list shows the state of each service, and fnd fns show <app>/<service> its processes',
  ],
  ['scale count 2', scale],
  ['ps:scale web=2 --app shop', scale],
  ['releases --help', 'use: fnd versions <app>/<service>'],
  [
    'domains:add shop.example',
    'fnd apps show <app> lists the domains; to change them, name all under host in app.yaml, or each with --host in a deploy',
  ],
  ['config:set A=b', 'did you mean fnd config set?'],
  ['apps:destroy shop', 'did you mean fnd apps rm?'],
  ['certs:generate', 'see: fnd help certs'],
  ['deplyo . --app shop', 'did you mean deploy?'],
])("fnd %s points to fnd's own command", async (line, hint) => {
  const words = line.split(' ')
  expect(await runInProcess(words)).toEqual({
    exitCode: 2,
    stdout: '',
    stderr: `error: unknown command ${words[0]}\nhint: ${hint}\n`,
  })
})

test('fnd help gives the pointer too', async () => {
  const { stderr } = await runInProcess(['help', 'releases'])
  expect(stderr).toContain('hint: use: fnd versions <app>/<service>')
})
