import { expect, test } from 'bun:test'
import { runInProcess } from './in-process.ts'

const scale =
  'for workers: fnd fns scale <app>/<service> worker=3; ' +
  'for web instances: fnd fns update <app>/<service> --instances 2'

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

test.each([
  ['run python3 migrate.py', 'fnd exec <app>/<service> -- <command>'],
  ['run bash', 'fnd exec <app>/<service> -- <command>'],
  ['exec shop/web ls -la', 'put -- before the command'],
  ['enter shop/db psql -U postgres', 'put -- before the command: fnd enter'],
  ['enter -it shop/db', 'leave it out'],
  ['enter -i shop/db -- ls', 'leave it out'],
  ['enter shop/db -w www -- ls', '--workdir /app'],
  ['exec shop/web -w /www -- ls', "-- 'cd <dir> && <command>'"],
  ['enter -e MODE=test shop/db', '-- env NAME=value <command>'],
  ['enter shop/db --env MODE=test', '-- env NAME=value <command>'],
  ['enter shop/db --user a:b:c', '--user 1000:1000'],
  ['deploy -f compose.yaml', 'name Compose files as arguments'],
  ['restart shop web', 'as <app>/<service>'],
  ['up -d', 'for a Compose file: fnd deploy compose.yaml'],
  ['compose up', 'deploy with: fnd deploy compose.yaml'],
  ['cp db:/data/dump.sql .', 'fnd volumes cp <app>/<service>:<path> <file>'],
  ['stats', 'fnd top <app>'],
  ['volumes list shop/db', 'fnd volumes snapshots <app>/<service>'],
  ['service list', 'services are under fnd fns'],
  ['logs --tail', 'follow with -f'],
  ['logs -a shop', 'name the app as an argument'],
  ['schedules add shop/web @daily --timeout 5s', '--async-timeout'],
  ['config set A=b', 'name the app first'],
])('fnd %s gets a hint for what was meant', async (line, hint) => {
  const { stderr } = await runInProcess(line.split(' '))
  expect(stderr.split('\nhint: ')[1]).toContain(hint)
})
