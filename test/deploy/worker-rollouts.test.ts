import { expect, test } from 'bun:test'
import { descendants, Fnd, sharedFnd } from '../e2e/fnd.ts'
import { commandOf, isAlive } from '../processes.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()

const web = 'web: node web.js\n'
const worker = 'worker: exec sh worker.sh\n'
const files = {
  'web.js': `const { WORD, PORT } = process.env
    require('node:http').createServer((_, response) => response.end(WORD)).listen(PORT)`,
  'worker.sh': `case $WORD in bad*) echo "cannot use $WORD"; exit 3; esac
    trap 'echo "<$WORD"; exit' TERM
    echo ">$WORD"
    sleep 600 & wait`,
}

/** Waits for that many starts and stops of workers. */
function eventsOf(user: Workspace, app: string, count: number): Promise<string> {
  return until(async () => {
    const events = (await user.ok(`logs ${app}/main`)).match(/[<>]\w+/g) ?? []
    return events.length >= count && events.join(' ')
  })
}

test.concurrent.each([
  ['site', web + worker, ''],
  ['jobs', worker, ''],
  ['site-volume', web + worker, ' --volume data'],
  ['jobs-volume', worker, ' --volume data'],
])(
  'a worker of %s that cannot start fails the change, and the old one returns',
  async (app, Procfile, flags) => {
    using user = new Workspace(fnd, { ...files, Procfile })
    await user.ok(`deploy . --app ${app} --name main --memory 128 --config WORD=one${flags}`)
    expect(await user.fails(`config set ${app}/main WORD=bad`)).toContain(
      'worker.1 ended with exit code 3\n  cannot use bad',
    )
    expect(await eventsOf(user, app, 3)).toBe('>one <one >one')
    if (Procfile.includes(web)) expect(await user.get(`/t/${app}/main`)).toBe('one')
    await user.ok(`config set ${app}/main WORD=two`)
    expect(await eventsOf(user, app, 5)).toBe('>one <one >one <one >two')
    expect(await user.ok('audit')).not.toContain('cannot use')
  },
  120_000,
)

test.concurrent('types that crashed before, end with 0 or run once fail no change', async () => {
  using user = new Workspace(fnd, { ...files, Procfile: worker })
  const deploy = 'deploy . --app repair --name main --memory 64'
  await user.run(`${deploy} --config WORD=bad1`)
  await user.ok('config set repair/main WORD=bad2')
  user.write({ Procfile: `${worker}seed: true\nconsole: false\n` })
  await user.ok(`${deploy} --config WORD=good`)
  expect(await eventsOf(user, 'repair', 1)).toBe('>good')
  user.write({ Procfile: `${worker}clock: ./missing\n` })
  expect(await user.fails(deploy)).toContain('clock.1 ended with exit code 127')
}, 120_000)

test.concurrent("a running worker's children end when fnd is killed", async () => {
  await using killed = await Fnd.start()
  using user = new Workspace(killed, { ...files, Procfile: worker })
  await user.ok('deploy . --app orphans --name main --memory 64 --config WORD=one')
  const isSleep = (pid: number) => commandOf(pid)[0] === 'sleep'
  const child = await until(() => descendants(killed.pid).find(isSleep), 'the child runs')
  await killed.stop('SIGKILL')
  await until(() => !isAlive(child), 'the child has ended', 20_000)
}, 120_000)
