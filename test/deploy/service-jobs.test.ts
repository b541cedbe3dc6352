/** Queued calls to a web service that time out or are cancelled, and their successors. */
import { expect, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { enqueue, stateOf, waitForResult } from '../e2e/queued.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()

/** Works until the test lets it finish, and ignores a closed connection. */
const source = `const instance = crypto.randomUUID()
require('http').createServer(async (req, res) => {
  if (req.method === 'GET') return res.end(instance)
  const step = req.url.split('=')[1] + req.headers['fnd-attempt']
  while (await (await fetch(process.env.DIRECTOR + step)).text() !== 'finish') await Bun.sleep(10)
  res.end()
}).listen(process.env.PORT)`

async function deploy(name: string, flags: string) {
  const steps: string[] = []
  const finished = new Set<string>()
  const director = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch(request) {
      const step = new URL(request.url).pathname.slice(1)
      steps.push(step)
      return new Response(finished.has(step) ? 'finish' : '')
    },
  })
  using work = new Workspace(fnd, {
    [`${name}/Procfile`]: 'web: bun a.js',
    [`${name}/a.js`]: source,
  })
  const settings = `--config DIRECTOR=${director.url} --attempts 2 --retry-delay 20ms ${flags}`
  const { url } = await work.json(`deploy ${name} ${settings}`)
  const start = async (job: string, headers = {}) => {
    const call = await enqueue(`${url}?job=${job}`, '', headers)
    await until(() => steps.includes(`${job}1`), `${job} runs`)
    return call
  }
  const instance = async () => (await fetch(url)).text()
  const dispose = () => void director.stop(true)
  return { url, steps, finished, start, instance, [Symbol.dispose]: dispose }
}

test('the retry waits for a late response, and the service is not restarted', async () => {
  using service = await deploy('slow', '--async-timeout 1s --stop-timeout 100')
  service.finished.add('job2')
  const call = await service.start('job')
  const before = await service.instance()
  expect(await stateOf(fnd, call, 1.5)).toMatchObject({ state: 'running', attempts: [] })
  service.finished.add('job1')
  expect((await waitForResult(fnd, call)).attempts[0]?.error).toBe('Timed out')
  expect(service.steps.lastIndexOf('job1')).toBeLessThan(service.steps.indexOf('job2'))
  expect(await service.instance()).toBe(before)
})

test('the next call with the key waits for the response to a cancelled one', async () => {
  using service = await deploy('cancelled', '--async-timeout 100s --stop-timeout 100')
  service.finished.add('next1')
  const first = await service.start('first', { 'fnd-key': 'k' })
  const before = await service.instance()
  const next = await enqueue(`${service.url}?job=next`, '', { 'fnd-key': 'k' })
  await fetch(first.location, { method: 'DELETE' })
  expect((await stateOf(fnd, next, 1)).state).toBe('waiting')
  service.finished.add('first1')
  expect((await waitForResult(fnd, next)).state).toBe('done')
  expect(service.steps.lastIndexOf('first1')).toBeLessThan(service.steps.indexOf('next1'))
  expect(await service.instance()).toBe(before)
})

test('a cancelled call that hangs is stopped long before its timeout', async () => {
  using service = await deploy('stuck', '--async-timeout 1h --stop-timeout 1')
  service.finished.add('next1')
  const first = await service.start('first', { 'fnd-key': 'k' })
  const next = await enqueue(`${service.url}?job=next`, '', { 'fnd-key': 'k' })
  await fetch(first.location, { method: 'DELETE' })
  expect((await waitForResult(fnd, next)).state).toBe('done')
  expect(service.steps.lastIndexOf('first1')).toBeLessThan(service.steps.indexOf('next1'))
  using work = new Workspace(fnd)
  expect(await work.ok('logs stuck/stuck')).toContain('which was cancelled')
})

test('a service that does not respond is replaced before the retry', async () => {
  using service = await deploy('hung', '--async-timeout 1s --stop-timeout 1')
  service.finished.add('job2')
  const before = await service.instance()
  const call = await service.start('job')
  expect((await waitForResult(fnd, call)).attempts[0]?.error).toBe('Timed out')
  expect(service.steps.lastIndexOf('job1')).toBeLessThan(service.steps.indexOf('job2'))
  expect(await service.instance()).not.toBe(before)
  using work = new Workspace(fnd)
  expect(await work.ok('logs hung/hung')).toContain('replacing the instance to stop the queued')
})
