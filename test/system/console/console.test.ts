/** The console in Chromium, on three real nodes. */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: the steps of one story share its state

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import type { Browser } from 'playwright-core'
import { rowPx } from '../../../src/console/lib/log-layout.ts'
import { cli, type LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, type Deployed, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { startBrowser } from '../clients/browser.ts'
import { startNginx } from '../clients/nginx.ts'
import { runSteps, storyMs } from '../story.ts'
import { deployMany, enqueue, loginLink, source, startCluster, startRelay } from './setup.ts'
import { Tab } from './tab.ts'

setDefaultTimeout(180_000)

const markup = `<img src=x onerror=alert(1)>"'</script>`
const oddName = '-x/$a&b:@'

let cluster: LocalCluster
let browser: Browser
let node: Fnd
let tab: Tab
let base: string
let pay: Deployed
let failed: string
let readToken: string

beforeAll(async () => {
  // One after the other, so that `afterAll` knows the first if the second fails.
  browser = await startBrowser()
  cluster = await startCluster(['n1', 'n2', 'n3'])
  node = cluster.node(0)
  const link = (await cli(node, 'console', '--no-open')).stdout.trim()
  base = link.replace(/#.*/, '')
  tab = await Tab.open(browser, link)
})
const expectNoProblems = () => expect(tab.problems.splice(0)).toEqual([])
afterAll(async () => {
  await Promise.all([browser?.close(), cluster?.[Symbol.asyncDispose]()])
})

const finished = (id: string) => node.api('GET', `/fnd/v1/calls/${id}?wait=60`)
const post = async (url: string, body: string) =>
  (await fetch(url, { method: 'POST', body })).text()
const newToken = async (name: string, role: string, app?: string): Promise<string> =>
  (await node.api('POST', '/fnd/v1/tokens', { name, role, app })).token

/** A link signs in, and an empty server explains the first deploy. */
async function signInByLink(): Promise<void> {
  await tab.sees('fnd deploy hello.ts')
  expect(tab.page.url()).toBe(`${base}#/`)
  expect(await tab.page.context().cookies()).toEqual([])
  expect(await tab.violations('light')).toEqual([])
  const settings = { attempts: 1, 'schedule.daily': { cron: '0 7 1 1 *' } }
  pay = await node.deploy('pay', { source: source(1) }, { app: 'shop', settings })
  await tab.revisit()
  await tab.sees('1 service or function', tab.card('Health'))
}

/** A used link is refused, and a second tab gets the session of the first. */
async function shareSession(): Promise<void> {
  const link = await loginLink(node)
  await using first = await Tab.open(browser, link)
  await first.sees('Overview')
  const second = new Tab(await first.page.context().newPage(), new URL(base).origin)
  await second.page.goto(`${base}#/schedules`)
  await second.button('Sign out').click()
  await first.sees('Sign in to fnd')
  await first.page.goto(link)
  await first.sees('This link was used')
  await first.signIn('wrong')
  await first.sees('not valid')
  expect([...(await first.violations('light')), ...(await first.violations('dark'))]).toEqual([])
}

test('with --no-auth there is no sign-in, and the first deploy works as shown', async () => {
  await using open = new Fnd()
  await open.start(binary, ['--no-auth'])
  const link = await fetch(`${open.url}/fnd/v1/sessions/links`, { method: 'POST' })
  await using own = await Tab.open(browser, ((await link.json()) as { url: string }).url)
  await own.sees('fnd:local')
  await own.sees('Deploy your first function')
  const steps = await own.card('First function').locator('.command code').allTextContents()
  const script = `set -e; fnd() { '${binary}' --url ${open.url} "$@"; }; ${steps.join('; ')}`
  const options = { cwd: open.dir, env: open.environment, stdin: 'ignore' } as const
  expect(await Bun.spawn(['bash', '-c', script], options).stdout.text()).toContain('Hello!')
  await own.go('/apps/default?tab=deploys')
  await own.sees('the app, hello v1', own.card('Releases'))
})

/** Config, secrets and a test request. */
async function editConfigAndSecrets(): Promise<void> {
  await tab.go('/functions/shop/pay?tab=settings')
  const variable = { Name: 'NOTE', Value: 'a b' }
  await tab.act('Set variable', "fnd config set shop/pay 'NOTE=a b'", 'Set NOTE', variable)
  await tab.act('Edit variable NOTE', 'fnd config set shop/pay NOTE=', 'Set NOTE', { Value: '' })
  expect((await node.api('GET', `/v2/fns/${pay.id}`)).config).toEqual({ NOTE: '' })
  await tab.act('Remove variable NOTE', 'fnd config unset shop/pay NOTE', 'No variables')
  const secret = { Name: 'KEY', Value: 'hush' }
  await tab.act('Set secret', 'fnd secrets set shop/pay KEY', 'Set KEY', secret)
  await tab.button('Remove secret KEY').waitFor()
  const shared = { Name: 'KEY', Value: 'open', 'Applies to': 'app' }
  const says = ['Everything in shop restarts', 'since a secret of shop/pay overrides KEY']
  await tab.act('Set variable', 'fnd config set shop KEY=open', 'Set KEY, but', shared, says)
  await tab.sees('Overridden by a secret of shop/pay', tab.card('Config'))
  expect((await node.api('GET', `/v2/apps/${pay.appId}`)).config).toEqual({ KEY: 'open' })
  await tab.act('Set secret', 'fnd secrets set shop KEY', 'Set KEY, but', shared)
  await tab.sees('From the app', tab.card('Secrets'))
  await tab.act('Remove secret KEY of the app', 'fnd secrets unset shop KEY', 'Removed KEY')
  await tab.act('Remove variable KEY of the app', 'fnd config unset shop KEY', 'No variables')
  await tab.hasFocus(tab.card('Config'))
  await tab.go('/functions/shop/pay?tab=test')
  await tab.page.getByLabel('Method').selectOption('PUT')
  await tab.page.getByLabel('Body').fill('ping')
  await tab.page.getByRole('link', { name: 'Settings' }).click()
  await tab.card('Config').waitFor()
  await tab.page.goBack()
  await tab.sees('fnd call shop/pay --method PUT --path /pay --data ping')
  await tab.button('Send').click()
  await tab.sees('v1 PUT hush ping', tab.card('Response'))
  await tab.sees('Run', tab.card('Response'))
  await tab.revisit()
  await tab.sees('got ping', tab.card('Log'))
  await tab.go('/functions/shop/pay')
  await tab.sees(/^n\d$/, tab.card('Instances'))
  const address = tab.card('Addresses').getByRole('link')
  expect(await address.getAttribute('href')).toBe(pay.url)
  expect(await address.getAttribute('rel')).toBe('noopener noreferrer')
  await tab.go('/functions/shop/pay?tab=settings')
  await tab.act('Remove secret KEY', 'fnd secrets unset shop/pay KEY', 'No secrets')
}

/** An app's config keeps its line ends, and a quota and limits are edited. */
async function editAppAndLimits(): Promise<void> {
  const path = `/v2/apps/${pay.appId}`
  await node.api('PUT', path, { config: { PEM: 'a\r\nb' } })
  await tab.go('/apps')
  await tab.page.getByRole('link', { name: 'shop', exact: true }).click()
  await tab.sees('v1', tab.row('shop/pay'))
  await tab.go('/apps/shop?tab=settings')
  await tab.act('Edit variable PEM', "fnd config set shop $'PEM=a\\x0D\nc'", 'Set PEM', {
    Value: 'a\nc',
  })
  expect((await node.api('GET', path)).config).toEqual({ PEM: 'a\r\nc' })
  await tab.act('Edit quota', 'fnd apps update shop --memory-quota 4096', 'of 4,096 MiB', {
    'Quota (MiB)': '4096',
  })
  await tab.go('/functions/shop/pay?tab=settings')
  const command = 'fnd fns update shop/pay --memory 192 --max-instances 9'
  await tab.act('Edit limits', command, '192 MiB', { 'Memory (MiB)': '192', 'Max instances': '9' })
  await tab.sees(/^9$/, tab.card('Limits'))
}

/** A rollback and a traffic split. */
async function rollBackAndSplit(): Promise<void> {
  const image = await node.upload({ source: source(2) })
  await node.api('POST', '/fnd/v1/deploys', { app: 'shop', name: 'pay', image })
  await tab.go('/functions/shop/pay?tab=versions')
  await tab.sees('fnd:admin', tab.row('v2'))
  await tab.act('Roll back to v1', 'fnd rollback shop/pay v1', 'v1 now gets all calls')
  expect(await post(pay.url, '')).toStartWith('v1')
  await tab.sees('Current', tab.row('v1'))
  const share = { 'Percent for v2': '30' }
  await tab.act('Shift traffic', 'fnd traffic shop/pay v2=30%', '70%', share)
  await tab.go('/functions/shop/pay')
  await tab.sees('Traffic is split: 30% to v2, 70% to v1 (current)')
  await tab.card('Errors').getByRole('img', { name: 'Deployed v2' }).waitFor()
  expect(await tab.violations('light')).toEqual([])
  await tab.page.getByRole('link', { name: 'See the versions' }).click()
  await tab.act('End canary', 'fnd rollback shop/pay v1', 'v1 now gets all calls', {}, ['are kept'])
  await tab.sees('100%', tab.row('v1'))
  await tab.act('Promote v2', 'fnd traffic shop/pay v2=100%', 'v2 now gets all calls')
}

/** A service's crashing process is shown. */
async function showCrashingProcess(): Promise<void> {
  using work = new Workspace(node, { 'jobs/Procfile': 'worker: exit 3' })
  await work.ok('deploy jobs --app site --name jobs --no-check')
  const [{ fn_id: id }] = (await node.api('GET', '/fnd/v1/fns/search?name=site/jobs')).items
  await until(async () => {
    const { process_types: types } = await node.api('GET', `/fnd/v1/fns/${id}`)
    return types?.[0]?.processes[0]?.restarts > 0
  }, 'the worker has exited')
  await tab.go('/functions/site/jobs')
  await tab.sees('worker: 0 of 1 running', tab.card('Processes'))
  await tab.sees(/^worker\.1exit 3Backoffn\d[1-9]\d*\D.*3/, tab.card('Processes'))
  await tab.go('/access')
  await tab
    .row('site/jobs')
    .getByText(/^\d records$/)
    .click()
  await tab.sees('bundle.upload', tab.row('site/jobs'))
  await node.api('DELETE', `/v2/fns/${id}`)
}

/** A failing job is found, and redriven as it is and with edited input. */
async function redriveFailedJob(): Promise<void> {
  failed = await enqueue(node, pay.id, 'bad card', { 'fnd-key': 'order-7' })
  await finished(failed)
  const other = await enqueue(node, pay.id, 'bad address')
  await finished(other)
  await tab.go('/')
  await tab.sees('shop/pay is failing', tab.card('Health'))
  await tab.sees('Error: no such street', tab.card('Needs attention'))
  await tab.card('Needs attention').getByText('2 failed calls').click()
  await tab.sees('Error: no such street', tab.card('Failures'))
  await tab.sees('Error: no such street', tab.card('Calls'))
  await tab.page.getByRole('link', { name: failed }).click()
  await tab.sees('order-7', tab.card('Summary'))
  await tab.sees('bad card', tab.card('Input'))
  await tab.sees('declined', tab.card('Response'))
  await tab.sees('401', tab.card('Attempts'))
  await tab.sees('got bad card', tab.card('Log'))
  const command = `fnd calls redrive ${failed} --data 'a good card'`
  const says = ['This is not valid JSON', 'Otherwise it stays failed']
  await tab.act('Edit input', command, 'The original stays failed', { Input: 'a good card' }, says)
  await tab.sees('a good card', tab.card('Response'))
  await node.api('PUT', `/v2/fns/${pay.id}`, { config: { FIXED: 'yes' } })
  await cluster.waitUntilConverged()
  await tab.go(`/queue/${other}`)
  await tab.sees('Error: no such street', tab.card('Attempts'))
  await tab.act('Redrive', `fnd calls redrive ${other}`, 'Queued again')
  await tab.sees('bad address', tab.card('Response'))
  await tab.act('Delete', `fnd calls drop ${other}`, 'Deleted: 1 call')
}

/** A queue is paused, and its calls are cancelled and redriven together. */
async function manageQueue(): Promise<void> {
  await tab.go('/queue?fn=shop/pay')
  await tab.act('Pause the queue of shop/pay', 'fnd calls pause shop/pay', 'Paused the queue')
  const ids = await Promise.all(['a', 'b', 'c'].map(body => enqueue(node, pay.id, body)))
  await tab.page.getByLabel('Open call by id').fill(ids[0] ?? '')
  await tab.page.keyboard.press('Enter')
  await tab.act('Cancel', `fnd calls cancel ${ids[0]}`, 'Cancelled: 1 call')
  await tab.go('/queue?fn=shop/typo&state=waiting')
  await tab.sees('There is no service or function named shop/typo')
  expect(await tab.button('Cancel all').count()).toBe(0)
  await tab.go('/queue?fn=shop/pay&state=waiting')
  await tab.act('Cancel all', 'fnd calls cancel shop/pay --state waiting', 'Cancelled: 2 calls')
  await tab.page.getByRole('link', { name: 'Cancelled' }).click()
  await tab.act('Redrive all', 'fnd calls redrive shop/pay --state cancelled', 'again: 3 calls')
  await tab.act('Resume the queue of shop/pay', 'fnd calls resume shop/pay', 'Resumed')
  for (const id of ids) expect((await finished(id)).state).toBe('done')
  await tab.go('/queue?fn=shop/pay&state=done')
  await tab.act('Delete all', 'fnd calls drop shop/pay --state done', 'Deleted: 4 calls')
}

/** A schedule is run, paused and resumed. */
async function manageSchedule(): Promise<void> {
  await tab.go('/schedules')
  await tab.sees(/^At 07:00, on day 1 of the month/)
  const name = 'schedule daily of shop/pay'
  await tab.act(`Run now: ${name}`, 'fnd schedules run shop/pay daily', 'Queued a call')
  await tab.sees(/^Done ·/, tab.row('daily'))
  await tab.act(`Pause: ${name}`, 'fnd schedules pause shop/pay daily', 'Paused schedule')
  await tab.act(`Resume: ${name}`, 'fnd schedules resume shop/pay daily', 'Resumed schedule')
}

/** Hostile names, values and log lines are text. */
async function showHostileText(): Promise<void> {
  const image = await node.upload({ source: source(2) })
  const [app, name] = oddName.split('/')
  const fields = { app, name, image, config: { [markup.replaceAll('=', '')]: markup } }
  const { fn } = await node.api('POST', '/fnd/v1/deploys', fields)
  const trigger = { app_id: fn.app_id, fn_id: fn.id, name: 't', type: 'http', source: `/${markup}` }
  await node.api('POST', '/v2/triggers', trigger)
  await tab.go('/functions')
  await tab.page.getByRole('link', { name: oddName }).click()
  await tab.sees('%3Cimg', tab.card('Addresses'))
  await tab.page.getByRole('link', { name: 'Settings' }).click()
  await tab.sees(markup, tab.card('Config'))
  await tab.page.getByRole('link', { name: 'Test' }).click()
  await tab.page.getByLabel('Method').selectOption('POST')
  await tab.page
    .getByLabel('Body')
    .fill(`${markup}\x1b[31mred\x1b]8;;javascript:alert(1)\x07\u202e`)
  await tab.button('Send').click()
  await tab.sees(markup, tab.card('Response'))
  await tab.page.getByRole('link', { name: 'Open in Logs' }).click()
  await tab.sees(`got ${markup}`, tab.page.getByRole('listbox'))
  expect(await tab.page.locator('.line .ansi-red').textContent()).toBe('red\ufffd')
  expect(await tab.page.locator('#root img, #root script, .line a').count()).toBe(0)
}

/** Logs follow all nodes, filter, pause and download. */
async function followLogs(): Promise<void> {
  await tab.go('/logs?app=shop')
  await tab.page.getByLabel('Search text').fill('TAIL')
  await tab.sees('No lines match')
  expect(tab.page.url()).toEndWith('#/logs?app=shop&search=TAIL')
  await post(`${cluster.node(2).url}/t/shop/pay`, 'tail one')
  await tab.sees('got tail one')
  await tab.button('Pause').click()
  await post(pay.url, 'tail two')
  await tab.button('Follow').click()
  await tab.sees('got tail two')
  expect(await tab.page.locator('.line').count()).toBe(2)
  const search = tab.page.getByLabel('Search text')
  for (const [text, key] of [
    ['TAIL TWO', 'Enter'],
    ['TAIL', 'ArrowDown'],
  ] as const) {
    await search.fill(text)
    await search.press(key)
    await tab.hasFocus(tab.page.getByRole('listbox'))
  }
  const downloading = tab.page.waitForEvent('download')
  const command = 'fnd logs shop/ --grep TAIL --ignore-case --lines all --show-process > fnd.log'
  await tab.act('Download', command, 'Downloaded 2 lines')
  expect(await Bun.file(await (await downloading).path()).text()).toMatch(/tail one\n.*tail two\n$/)
  await tab.go('/logs?app=shop&until=2020-01-01T00:00:00Z')
  await tab.sees('No lines match')
}

/** Tokens are created and revoked, and the audit log shows it. */
async function manageTokens(): Promise<void> {
  await tab.go('/access')
  const command = 'fnd tokens create guest --role read --ttl 90d'
  await tab.act('Create token', command, 'Store it now', { Name: 'guest' })
  const token = (await tab.page.locator('.snippet.token code').textContent()) ?? ''
  await tab.button('Done').click()
  await using guest = await Tab.open(browser, base)
  await guest.signIn(token)
  await guest.sees('guest')
  await tab.act('Revoke guest', 'fnd tokens revoke guest', 'Revoked guest')
  await tab.sees('token.revoke', tab.card('Audit log'))
  await tab.page.getByLabel('Actor').fill('nobody')
  await tab.page.keyboard.press('Enter')
  await tab.sees('No records match')
  await guest.revisit()
  await guest.sees('Your session has ended')
}

const views = () => [
  '/',
  '/apps',
  ...['activity', 'storage', 'settings'].map(name => `/apps/shop?tab=${name}`),
  '/functions',
  ...['activity', 'versions', 'settings', 'test'].map(name => `/functions/shop/pay?tab=${name}`),
  '/logs',
  '/queue?state=failed',
  `/queue/${failed}`,
  '/schedules',
  '/cluster',
  '/access',
]

/** A read-only token of one app is offered no change, behind a proxy's prefix. */
async function browseReadOnly(): Promise<void> {
  const strip =
    'if ($uri !~ ^/ops/) { return 410; } rewrite ^/ops(/.*) $1 break; proxy_buffering off;'
  await using nginx = await startNginx(Number(new URL(base).port), strip)
  using relay = await startRelay(nginx.socket)
  await using reader = await Tab.open(browser, `http://127.0.0.1:${relay.port}/ops/fnd/console`)
  readToken = await newToken('reader', 'read', 'shop')
  await reader.signIn(readToken)
  await reader.sees('read in shop')
  for (const view of views()) {
    await reader.go(view)
    const buttons = reader.page.locator('main .button:not(a, .square, .logs *)')
    const offered = view === '/logs' ? ['Pause', 'Download'] : []
    expect(await buttons.allTextContents(), view).toEqual(offered)
    expect(await reader.page.locator('main').textContent(), view).not.toContain(oddName)
  }
  await reader.sees('need the role admin')
  await reader.go('/apps/site')
  await reader.sees('Your token is limited to the app shop')
}

/** Every view is accessible in both themes, and fits a phone. */
async function checkAccessibility(): Promise<void> {
  for (const view of views()) {
    await tab.go(view)
    expect([...(await tab.violations('light')), ...(await tab.violations('dark'))], view).toEqual(
      [],
    )
  }
  await tab.button('Create token').click()
  expect([...(await tab.violations('dark')), ...(await tab.violations('light'))]).toEqual([])
  await tab.page.keyboard.press('Escape')
  await tab.page.setViewportSize({ width: 360, height: 740 })
  for (const view of views()) {
    await tab.go(view)
    expect(await tab.page.evaluate('document.documentElement.scrollWidth'), view).toBe(360)
  }
  await post(pay.url, 'long '.repeat(60))
  await tab.go('/logs?fn=shop/pay&search=long')
  const line = tab.page.locator('.line')
  // The browser wraps the line to the height that the list has computed for it.
  const [text, whole] = [await line.locator('.text').boundingBox(), await line.boundingBox()]
  expect(text?.height).toBeGreaterThan(5 * rowPx)
  expect(await line.getAttribute('style')).toBe(`min-height: ${whole?.height}px;`)
  await tab.page.setViewportSize({ width: 1280, height: 720 })
}

/** The keyboard is enough, and a refresh keeps the form and the focus. */
async function useKeyboard(): Promise<void> {
  const { keyboard } = tab.page
  await tab.go('/')
  await keyboard.press('/')
  // The row must be there first, or its absence would not show that the search is done.
  await tab.row(oddName).waitFor()
  await keyboard.press('/')
  await keyboard.type('shop pay')
  await tab.row(oddName).waitFor({ state: 'detached' })
  await keyboard.press('Tab')
  await keyboard.press('Enter')
  await tab.card('Addresses').waitFor()
  await tab.page.getByRole('link', { name: 'Settings' }).press('Enter')
  await tab.button('Set variable').press('Enter')
  await keyboard.type('HALF')
  await node.api('PUT', `/v2/fns/${pay.id}`, { config: { ARRIVED: '1' } })
  await tab.sees('ARRIVED')
  await keyboard.type('_DONE')
  await tab.sees('fnd config set shop/pay HALF_DONE=')
  await keyboard.press('Escape')
  await tab.hasFocus(tab.button('Set variable'))
}

/** 100,000 log lines keep the document small. */
async function loadManyLogLines(): Promise<void> {
  const loud = await node.deploy('loud', { source: source(2) })
  for (let at = 0; at < 10; at++) await post(loud.url, 'flood')
  await tab.go('/logs?fn=e2e/loud')
  await tab.page.getByRole('link', { name: 'Load up to 100,000' }).click()
  await tab.sees('100,000 lines')
  const list = tab.page.getByRole('listbox')
  await list.press('ArrowUp')
  await tab.sees(/^line \d*0000$/, tab.card('Selected line'))
  await tab.page.evaluate('document.querySelector(".log-lines").scrollTop = 0')
  await tab.sees(/^line 1$/, list)
  expect(await tab.page.locator('.line').count()).toBeLessThan(100)
  await tab.button('Jump to the end').click()
  await tab.sees(/^line \d*0000$/, list)
}

/** Nodes are drained and made leader, and the join command is shown. */
async function manageNodes(): Promise<void> {
  await tab.go('/apps/shop?tab=storage')
  await tab.act('Enable Redis', 'fnd redis enable shop', 'Connections')
  await post(pay.url, '')
  await tab.go('/cluster')
  await tab.card('Running instances').locator('tr', { hasText: 'shop/pay' }).waitFor()
  await tab.sees('shop', tab.card('Redis'))
  await tab.sees('No certificates')
  await tab.sees(/free$/, tab.row('n3'))
  expect(await tab.card('Nodes').locator('[data-title=Id]').allTextContents()).toEqual([
    '1',
    '2',
    '3',
  ])
  await tab.act('Drain: n3', 'fnd nodes drain 3', 'n3 is draining')
  await tab.act('Undrain: n3', 'fnd nodes undrain 3', 'n3 accepts calls again')
  const { leader_id: leader } = await node.api('GET', '/fnd/v1/nodes')
  const next = leader === 2 ? 1 : 2
  await tab.act(`Make leader: n${next}`, `fnd nodes transfer ${next}`, `n${next} is the leader`)
  await tab.act('Add node', 'fnd join-tokens create --ttl 1h', 'FND_JOIN_TOKEN=')
  await tab.button('Done').click()
}

test('1,000 functions are paged and searched', async () => {
  // Writing them on three nodes would triple the cost, and a search reads only one.
  await using alone = await Fnd.start()
  await deployMany(alone)
  await using own = await Tab.open(browser, await loginLink(alone))
  await own.go('/functions?search=many')
  await own.sees('1–50 of 1,000')
  await own.button('Next').click()
  await own.sees('51–100 of 1,000')
  expect(await own.page.locator('tbody tr').count()).toBe(50)
  await own.page.getByLabel('Search by name').fill('MANY9 f99')
  await own.page.getByRole('link', { name: 'many9/f99' }).waitFor()
})

/** A killed node is named, with its warning and remedy. */
async function killNode(): Promise<void> {
  await cluster.node(2).stop('SIGKILL')
  await tab.go('/cluster')
  await tab.sees('Down', tab.card('Nodes').locator('tr', { hasText: 'n3' }))
  await tab.sees('No response from n3')
  await tab.go('/')
  const code = await until(async () => {
    const { warnings } = (await node.api('GET', '/fnd/v1/status')).cluster
    return warnings.find(({ nodes }: { nodes?: number[] }) => nodes?.includes(3))?.code
  })
  await tab.sees(/fnd /, tab.page.locator('.warning', { hasText: code }))
}

/** Without a quorum it loads and says what works, and stale data is marked. */
async function loseQuorum(): Promise<void> {
  await cluster.node(1).stop('SIGKILL')
  const health = async () => (await node.api('GET', '/fnd/v1/status')).cluster.health
  await until(async () => (await health()) === 'no-quorum', 'the quorum is lost')
  await tab.revisit()
  await tab.sees('No quorum: 1 of 3')
  await using fresh = await Tab.open(browser, `${base}#/functions/shop/pay?tab=settings`)
  const headers = { authorization: `Bearer ${readToken}`, 'fnd-consistency': 'local' }
  const whoami = async () => (await fetch(`${node.url}/fnd/v1/whoami`, { headers })).text()
  await until(async () => (await whoami()).includes('token-unconfirmed'), 'the token is refused')
  await fresh.signIn(readToken)
  await fresh.sees('The admin token still works')
  await fresh.signIn(node.token)
  await fresh.sees('ARRIVED')
  // `go` returns only when no card is loading.
  for (const view of views()) {
    await fresh.go(view)
  }
  await fresh.go('/cluster')
  await fresh.sees('This needs a quorum', fresh.card('Redis'))
  await fresh.go('/schedules')
  await fresh.sees('This needs a quorum')
  await tab.page.route('**/v1/**', route => route.fulfill({ status: 503 }))
  await tab.revisit()
  await tab.sees('Some data is stale')
  await tab.sees('The state of the cluster is unknown')
}

test(
  'an operator uses every view, from the first deploy to the loss of the quorum',
  async () => {
    await runSteps(
      [
        signInByLink,
        shareSession,
        editConfigAndSecrets,
        editAppAndLimits,
        rollBackAndSplit,
        showCrashingProcess,
        redriveFailedJob,
        manageQueue,
        manageSchedule,
        showHostileText,
        followLogs,
        manageTokens,
        browseReadOnly,
        checkAccessibility,
        useKeyboard,
        loadManyLogLines,
        manageNodes,
        killNode,
        loseQuorum,
      ],
      { afterEach: expectNoProblems },
    )
  },
  storyMs,
)
