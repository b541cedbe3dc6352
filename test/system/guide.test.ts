/**
 * Follows the guide's pages that need one server, with bash and curl. The others are run by
 * service/readme.test.ts, service/production-page.test.ts and docker/stack.test.ts.
 */

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import type { WireCall } from '../../src/wire/calls.ts'
import { bareEnv } from '../cli/run-cli.ts'
import { Workspace } from '../deploy/workspace.ts'
import { binary, sharedFnd } from '../e2e/fnd.ts'
import { examplesOf } from '../e2e/project.ts'
import { enqueue, stateOf, waitForResult } from '../e2e/queued.ts'
import { withClosedHost } from '../launcher.ts'
import { until } from '../until.ts'
import { ShellBlocks } from './shell-blocks.ts'
import { runSteps, storyMs } from './story.ts'

const names = ['web-apps', 'functions', 'changes', 'background', 'projects', 'team']
const pages = names.map(name => `docs/guide/${name}.md`)
const blocks = new ShellBlocks(pages)

const photo = Uint8Array.from({ length: 200_000 }, (_, at) => at % 256)
const node = sharedFnd({ ...withClosedHost, FND_HOT_START_TIMEOUT_MSECS: '60000' })
let work: Workspace
const payment = () => `${node.url}/t/shop/payment`

beforeAll(async () => {
  work = new Workspace(node, {
    ...Object.fromEntries(pages.flatMap(page => [...examplesOf(page)])),
    'photo.jpg': photo,
    'thumbnail.ts': 'export default (photo: Uint8Array) => photo.subarray(0, 100_000)',
    'report.ts': "export default () => 'sales'",
    'payment.ts': `export default { async fetch(request: Request) {
      const body = await request.text()
      const text = [process.env.FN_FN_NAME, request.method, body].join(' ')
      return new Response(text, { status: body === 'invalid' ? 400 : 200 })
    } }`,
    // The manual names the default port.
    '.curlrc': `connect-to = ":8080:${new URL(node.url).host}"\n`,
  })
  mkdirSync(join(work.dir, 'bin'))
  symlinkSync(binary, join(work.dir, 'bin/fnd'))
})

afterAll(() => work[Symbol.dispose]())

/** Runs the next block of a section, and returns its output. */
function run(heading: string, variables = {}): Promise<string> {
  const block = blocks.take(heading).replace('https://fn.example.com', node.url)
  // These ask a reader, as manual/commands.test.ts checks on a terminal.
  return runScript(block.replace(/^fnd calls (?:drop|cancel)/gm, '$& --yes'), variables)
}

async function runScript(block: string, variables: object): Promise<string> {
  const PATH = `${work.dir}/bin:${process.env.PATH}`
  const env = bareEnv({ server: node, env: { PATH, HOME: work.dir, ...variables } })
  const child = Bun.spawn(['bash', '-euc', block], { cwd: work.dir, env, stderr: 'pipe' })
  const [out, err] = await Promise.all([child.stdout.text(), child.stderr.text()])
  expect(await child.exited, out + err).toBe(0)
  return out
}

const resultOf = ({ location }: { location: string }) => work.get(`${location}/response?wait=30`)

async function waitForMail(body: string): Promise<void> {
  await until(async () => {
    const [newest]: WireCall[] = await work.json('calls shop/mail')
    return (await work.ok(`calls result ${newest?.call_id}`)).trim() === body
  }, `mail gets ${body}`)
}

async function deployWebApps(): Promise<void> {
  const service = 'A service with a migration and a worker'
  expect(await run(service)).toEndWith('You asked for /about')
  expect(await run(service)).toContain('server.mjs')
  expect(await run('Give it a host name')).toEndWith('You asked for /cart')
  expect(await run('A front end without a server')).toContain('<h1>Shop</h1>')
  expect(await run('Keep state outside the instance')).toMatch(/shop\/site +data/)
  await run('Keep state outside the instance')
  expect(await work.ok('exec shop/site -- env')).toContain('REDIS_URL=redis://')
  await until(async () => (await work.ok('logs shop/site')).includes('working'), 'a worker runs')
}

async function deployFunctions(): Promise<void> {
  expect(await run('Write and call one')).toMatch(/"charged":30.*"charged":30.*charging 30/s)
  expect(await run('Handle HTTP yourself')).toEndWith(
    '{"method":"POST","pathname":"/orders/7","text":"abc"}',
  )
  expect(await run('Set its limits')).toContain('256 MiB')
}

async function changeConfigAndVersions(): Promise<void> {
  expect(await run('Config and secrets')).toMatch(/DB_PASSWORD.*"currency":"EUR"/s)
  expect(await run('Try a new version')).toContain('/t/shop@v2-')
  expect(await run('Try a new version')).toContain('"paid":30')
  expect(await run('Roll back')).toContain('{"charged":30,"currency":"EUR"}')
}

async function queueCall(): Promise<void> {
  expect(await run('Background work')).toContain('{"order":7}')
}

async function findFailingJob(): Promise<void> {
  const printed = await run('Find out why a job fails')
  expect(printed).toMatch(/shop\/invoice +failed .* function failed: Error: invoice has no address/)
  expect(printed).toContain('{"order":7}')
  expect(printed).toContain('invoice.ts:2')
}

async function runJobAfterUpload(): Promise<void> {
  await run('A job after an upload')
  expect(await Bun.file(join(work.dir, 'small.jpg')).bytes()).toEqual(photo.subarray(0, 100_000))
}

async function scheduleReport(): Promise<void> {
  expect(await run('A nightly report')).toContain('at 02:30')
  await waitForMail('sales')
}

async function receiveWebhook(): Promise<void> {
  for (const status of [202, 200]) {
    await run('A webhook that must not be lost')
    const response = await fetch(payment(), { method: 'POST', body: 'paid' })
    expect(response.status).toBe(status)
    const location = response.headers.get('location') ?? ''
    expect(await resultOf({ location })).toBe('payment POST paid')
  }
  expect(await work.get(payment())).toBe('payment GET ')
}

async function orderCallsByCustomer(): Promise<void> {
  const ids = (await run('One at a time per customer')).trim().split('\n')
  const [charge, refund] = await Promise.all(ids.map(id => waitForResult(node, { id })))
  expect([charge?.state, refund?.state]).toEqual(['done', 'done'])
  expect(Date.parse(refund?.attempts[0]?.started_at ?? '')).toBeGreaterThanOrEqual(
    Date.parse(charge?.attempts[0]?.ended_at ?? ''),
  )
}

async function handleFailures(): Promise<void> {
  const call = await enqueue(payment(), 'invalid')
  await waitForResult(node, call)
  expect(await run('Handling failures', { id: call.id })).toContain('1 call enqueued again')
  expect(await Bun.file(join(work.dir, 'input.json')).text()).toBe('invalid')
  await waitForMail('invalid')
}

async function holdCalls(): Promise<void> {
  const call = await enqueue(payment(), '', { 'fnd-key': 'customer-17', 'fnd-delay': '1h' })
  expect(await run('Holding calls during an outage')).toMatch(/is paused.*is resumed/s)
  expect((await stateOf(node, call)).state).toBe('cancelled')
  expect(await resultOf(await enqueue(payment(), 'next'))).toBe('payment POST next')
}

async function renameFunction(): Promise<void> {
  await work.ok('calls pause shop/payment')
  const call = await enqueue(payment(), 'late')
  expect(await run('Renaming a function that has calls')).toContain('leaves 1 unfinished call')
  expect(await resultOf(call)).toBe('billing POST late')
}

async function deployProject(): Promise<void> {
  await run('Deploy it')
  expect(await work.get('/t/shop/mail')).toBe('404')
  expect(await run('Stages')).toEndWith('{"currency":"XTS"}')
}

async function runDeployStep(token: string): Promise<void> {
  const workflow = parse(await Bun.file(join(work.dir, '.github/workflows/deploy.yml')).text())
  const step = workflow.jobs.deploy.steps.at(-1)
  const variables = { FND_URL: node.url, FND_TOKEN: token }
  expect(Object.keys(step.env)).toEqual(Object.keys(variables))
  expect(await runScript(step.run, variables)).toContain('memory 200 -> 256')
}

async function manageTokens(): Promise<void> {
  const loggedIn = { FND_URL: '', FND_TOKEN: '' }
  const token = (await run('Create tokens')).trim()
  expect(await run('Log in', loggedIn)).toContain('role admin')
  await work.ok(`deploy --app shop --token ${token} --memory 200`)
  await runDeployStep(token)
  expect(await run('Make a function private', loggedIn)).toContain('"currency":"EUR"')
  expect(await work.get('/t/shop/orders/7/pay', { method: 'POST' })).toBe('401')
  expect(await run('Replace a token', loggedIn)).toContain('shop/pay')
  expect(await work.fails(`apps list --token ${token}`)).toStartWith('4 ')
}

function expectAllBlocksUsed(): void {
  expect(blocks.remaining).toEqual([])
}

test(
  'every block of the guide works, in the order of its pages',
  async () => {
    await runSteps([
      deployWebApps,
      deployFunctions,
      changeConfigAndVersions,
      queueCall,
      findFailingJob,
      runJobAfterUpload,
      scheduleReport,
      receiveWebhook,
      orderCallsByCustomer,
      handleFailures,
      holdCalls,
      renameFunction,
      deployProject,
      manageTokens,
      expectAllBlocksUsed,
    ])
  },
  storyMs,
)
