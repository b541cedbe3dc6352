/** A web service gets only the queued calls that it can work on. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

setDefaultTimeout(120_000)
const fnd = sharedFnd()

/** A server with a number of workers, which responds with the most tasks it has had at once. */
const server = (workers: number, taskMs: number) => `let free = ${workers}, tasks = 0, most = 0
const waiting = []
require('http').createServer(async (request, response) => {
  const isTask = request.method === 'POST'
  if (isTask) most = Math.max(most, ++tasks)
  if (--free < 0) await new Promise(resume => waiting.push(resume))
  if (isTask) await new Promise(resume => setTimeout(() => resume(tasks--), ${taskMs}))
  response.end(String(most))
  free++
  waiting.shift()?.()
}).listen(process.env.PORT)`

async function flood(app: string, source: string, count: number, flags = '') {
  const work = new Workspace(fnd, { 'web/Procfile': 'web: node a.js', 'web/a.js': source })
  await work.ok(`deploy web --app ${app} --memory 128${flags}`)
  const init = { method: 'POST', headers: { 'fn-invoke-type': 'detached' } }
  const sent = Array.from({ length: count }, () => fetch(`${fnd.url}/t/${app}/web/`, init))
  const calls = (await Promise.all(sent)).map(({ headers }) => headers.get('location'))
  return Object.assign(work, { calls, most: async () => Number(await work.get(`/t/${app}/web/`)) })
}

test.concurrent.each([
  ['single', '', 1],
  ['stated', ' --max-running 3', 3],
])('the only worker of %s%s gets %d tasks at once', async (app, flags, expected) => {
  using work = await flood(app, server(1, 1500), 5, flags)
  for (const call of work.calls)
    expect(JSON.parse(await work.get(`${call}?wait=60`)).attempts).toMatchObject([{ status: 200 }])
  expect(await work.most()).toBe(expected)
})

test.concurrent('an event loop gets more tasks before any has ended', async () => {
  using work = await flood('loop', server(1000, 600_000), 4, ' --async-timeout 1h')
  await until(async () => (await work.most()) === 4, 'all tasks run', 90_000)
  for (const call of work.calls) await fetch(String(call), { method: 'DELETE' })
})

test.concurrent('a server that sheds load does not use up all attempts', async () => {
  const source = `let isBusy = false, refused = 0
require('http').createServer((request, response) => {
  if (request.method !== 'POST') return response.end(String(refused))
  if (isBusy) return response.writeHead(503).end(String(++refused))
  isBusy = true
  setTimeout(() => response.end(String(isBusy = false)), 1000)
}).listen(process.env.PORT)`
  using work = await flood('shedding', source, 8)
  for (const call of work.calls)
    expect(JSON.parse(await work.get(`${call}?wait=60`)).state).toBe('done')
  expect(Number(await work.get('/t/shedding/web/'))).toBeLessThan(7)
})
