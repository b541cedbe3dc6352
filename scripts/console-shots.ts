/**
 * Takes screenshots of every view of the console, on a cluster with an invented shop and an
 * invented history. Needs dist/fnd and chromium-headless-shell.
 *
 *   node scripts/bun.mjs scripts/console-shots.ts <directory> [part of a name]...
 */

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { runTask } from '../src/history/file.ts'
import { floorTo, minuteMs } from '../src/history/query.ts'
import { encodeRow } from '../src/history/rows.ts'
import { Tally } from '../src/history/tally.ts'
import type { WireHistory } from '../src/wire/history.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import { annotationsFrom, type Fnd } from '../test/e2e/fnd.ts'
import { randomFrom } from '../test/random.ts'
import { startBrowser } from '../test/system/clients/browser.ts'
import { databaseFiles, siteFiles } from '../test/system/console/database.ts'
import { enqueue, loginLink, startCluster } from '../test/system/console/setup.ts'

const [directory = 'console-shots', ...wanted] = process.argv.slice(2)
const random = randomFrom(7)
const nowMs = floorTo(Date.now(), minuteMs)

const source = (version: number) => `// v${version}
export default { async fetch(request) {
  const given = await request.json().catch(() => ({}))
  const { order = 48_000 + Math.floor(Math.random() * 999), card } = given
  console.log('\\x1b[32mINFO\\x1b[0m', request.method, 'order=' + order, process.env.REGION)
  if (card === 'expired') throw new Error('the provider declined order ' + order + ': card_expired')
  if (card === 'gift') return Response.json(given.voucher.balance)
  if (order % 5 === 0) console.log(JSON.stringify({ order, headers: [...request.headers] }))
  if (order % 4 === 0) console.log('\\x1b[33mWARN\\x1b[0m stock is slow, using the cache')
  return Response.json({ order, status: 'confirmed', total: { amount: 4990, currency: 'EUR' } })
} }`

const schedule = (cron: string) => ({ cron, zone: 'Europe/Berlin' })
/** Calls a minute, median latency, and settings. */
const shop: Record<string, [number, number, Record<string, unknown>?]> = {
  'shop/catalog': [520, 9],
  'shop/checkout': [180, 38, { 'max-instances': 8, 'min-instances': 1 }],
  'shop/search': [260, 17],
  'shop/thumbnails': [40, 120],
  'billing/charge': [24, 210, { attempts: 2, 'retry-delay': '0s' }],
  'billing/invoices': [1, 400, { 'schedule.monthly': schedule('0 6 1 * *') }],
  'mail/send': [30, 80, { paused: true }],
  'mail/digest': [0, 0, { 'schedule.weekdays': schedule('30 7 * * MON-FRI') }],
  'ops/cleanup': [0, 0, { 'schedule.nightly': { ...schedule('0 3 * * *'), paused: true } }],
  'ops/sync-stock': [1, 300, { 'schedule.often': schedule('*/15 * * * *') }],
}

const declined = 'Error: the provider declined order 48211: card_expired'

/** The script deploys everything at once, so the charts get times that fit the invented history. */
async function backdateDeploys(page: Page): Promise<void> {
  const minutesAgo: Record<string, number> = {
    'billing/charge v1': 40,
    'shop/checkout v4': 95,
    'shop/checkout v3': 170,
    'shop/checkout v2': 200,
  }
  await page.route('**/v1/history?*', async route => {
    const history = (await (await route.fetch()).json()) as WireHistory
    const deploys = Object.entries(minutesAgo).flatMap(([name, ago]) => {
      const found = history.deploys?.find(one => `${one.function} v${one.version}` === name)
      const time = new Date(nowMs - ago * minuteMs).toISOString()
      return found && time >= history.since ? { ...found, time } : []
    })
    await route.fulfill({ json: { ...history, deploys } })
  })
}

/** Deploys with the command line, which writes several audit records. */
async function deployReviews(node: Fnd): Promise<void> {
  using work = new Workspace(node, {
    'app.yaml':
      'name: shop\nredis: true\nfunctions:\n  reviews: { code: reviews.js, volumes: [/data] }\n  ratings: { code: ratings.js }\n',
    'reviews.js': source(30),
    'ratings.js': source(31),
    'feed.js': source(32),
    ...databaseFiles,
    ...siteFiles,
  })
  await work.ok('apps update shop --memory-quota 2g --config CURRENCY=EUR --config LOCALES=de,en')
  await work.ok('secrets set shop DATABASE_URL', { stdin: 'invented' })
  await work.ok('deploy .')
  await work.ok('deploy feed.js --app shop')
  await work.ok('deploy db --app billing --name db --tcp 5432 --volume data --memory 256')
  await work.ok('volumes snapshot billing/db')
  await work.ok('deploy site --app billing --name web --host billing.shop.example --always-on')
}

function writeHistory(node: Fnd, keys: Map<string, string>): void {
  const minutes = Array.from({ length: 420 }, (_, at) => {
    const ago = 420 - at
    const startMs = nowMs - ago * minuteMs
    const rows = Object.entries(shop).map(([name, [rate, medianMs]]) => {
      const tally = new Tally('')
      const isBad =
        name === 'billing/charge' ? ago < 40 : name.endsWith('out') && ago > 170 && ago < 200
      const load = 0.8 + 0.3 * Math.sin(at / 55 + 1) + 0.07 * Math.sin(at / 6) + 0.14 * random()
      for (let call = 0; call < Math.round(rate * load); call++) {
        tally.countCall(medianMs * (isBad ? 1.7 : 1) * 5 ** (random() - random()), 0)
        if (
          random() <
          (isBad ? 0.3 : name === 'mail/send' ? 0 : name.endsWith('nails') ? 0.03 : 0.0008)
        )
          tally.countError(isBad ? 'function-failed' : '502', startMs, () =>
            isBad ? declined : undefined,
          )
        if (random() < 0.004) tally.coldStarts += 1
      }
      if (name === 'mail/send')
        tally.queueDepth = Math.round(Math.max(0, 138 - ago * 2) + 9 * random())
      if (name === 'billing/charge') tally.queueFailures = Math.floor(tally.errors / 6)
      return encodeRow(keys.get(name) ?? '', tally.figures)
    })
    return { startMs, rows: rows.join('') }
  })
  const file = { path: join(node.dataDir, 'history.db'), nowMs, bytesMax: 2 ** 28 }
  const { failure } = runTask({ kind: 'write', minutes, existingIds: undefined, ...file })
  if (failure !== undefined) throw new Error(failure)
}

/** Returns the id of a failed call. */
async function openShop(nodes: readonly Fnd[], node: Fnd): Promise<string> {
  const create = (name: string, role: string, more = {}) =>
    node.api('POST', '/fnd/v1/tokens', { name, role, ...more })
  const [ci, ada] = [
    await create('ci', 'deploy', { ttl_s: 90 * 86_400 }),
    await create('ada', 'admin'),
  ]
  await create('support', 'read', { app: 'shop', ttl_s: 30 * 86_400 })
  const deploy = async (path: string, version: number, more = {}) => {
    const [app, name] = path.split('/')
    const image = await node.upload({ source: source(version) })
    const config = { REGION: 'eu-central', STOCK_URL: 'https://stock.example.com/v2' }
    const annotations = annotationsFrom(shop[path]?.[2] ?? {})
    const response = await fetch(`${node.url}/fnd/v1/deploys`, {
      method: 'POST',
      headers: {
        authorization: `Bearer ${(version === 2 ? ada : ci).token}`,
        'fnd-git-commit': Bun.SHA1.hash(path + version, 'hex'),
      },
      body: JSON.stringify({ app, name, image, config, annotations, has_trigger: true, ...more }),
    })
    return ((await response.json()) as { fn: { id: string; app_id: string } }).fn
  }
  const fns = new Map<string, { id: string; app_id: string }>()
  for (const [at, name] of Object.keys(shop).entries()) fns.set(name, await deploy(name, 10 + at))
  const id = (name: string) => fns.get(name)?.id ?? ''
  await deploy('shop/checkout', 2, { host: 'checkout.shop.example' })
  await deploy('shop/checkout', 3)
  await deploy('shop/checkout', 4, { percent: 10 })
  const set = { STRIPE_KEY: 'invented', SESSION_SECRET: 'invented' }
  await node.api('PUT', `/fnd/v1/fns/${id('shop/checkout')}/secrets`, { set })
  writeHistory(node, new Map([...fns].map(([name, fn]) => [name, `${fn.app_id}/${fn.id}`])))
  for (let at = 0; at < 138; at++) await enqueue(node, id('mail/send'), '{}')
  for (const name of ['often', 'often', 'often', 'often', 'weekdays', 'weekdays', 'monthly']) {
    const [path = ''] = Object.entries(shop).find(([, one]) => one[2]?.[`schedule.${name}`]) ?? []
    await node.api('POST', `/fnd/v1/fns/${id(path)}/schedules/${name}/run`)
  }
  await deployReviews(node)
  let failed = ''
  for (let at = 0; at < 24; at++) {
    const path = Object.keys(shop)[at % 4]
    await (await fetch(`${nodes[at % 3]?.url}/t/${path}`)).text()
    if (at % 2 === 0) continue
    const card = at % 3 === 2 ? 'expired' : at % 12 === 3 ? 'gift' : 'visa'
    const body = JSON.stringify({ order: 48_200 + at, customer: 'c_1842', card, amount: 4990 })
    failed = await enqueue(node, id('billing/charge'), body, { 'fnd-key': `order-${48_200 + at}` })
    await node.api('GET', `/fnd/v1/calls/${failed}?wait=30`)
  }
  return failed
}

async function shoot(page: Page, name: string, hash: string, button?: string): Promise<void> {
  if (wanted.length > 0 && !wanted.some(part => name.includes(part))) return
  await page.setViewportSize(name.startsWith('phone') ? { width: 390, height: 844 } : desktop)
  await page.evaluate(`location.hash = '${hash}'; new Promise(requestAnimationFrame)`)
  const settle = () => page.locator('[aria-busy=true]').first().waitFor({ state: 'detached' })
  if (button !== undefined) await page.getByRole('button', { name: button }).first().click()
  await page.mouse.move(0, 0)
  await settle()
  if (name.endsWith('access')) await page.locator('.steps summary').nth(1).click()
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme })
    await page.waitForTimeout(150)
    await settle()
    const errors = page.locator('.u-over').nth(1)
    if (name === 'app') await errors.hover({ position: { x: 124, y: 40 } })
    await page.screenshot({
      path: join(directory, `${name}-${colorScheme}.png`),
      fullPage: name.startsWith('phone') && !button,
    })
  }
  await page.keyboard.press('Escape')
}

const desktop = { width: 1360, height: 904 }
mkdirSync(directory, { recursive: true })
await using cluster = await startCluster(['fra-1', 'fra-2', 'fra-3'])
await using browser = await startBrowser()
const node = cluster.node(0)
const page = await browser.newPage()
page.on('pageerror', error => console.error(error))
const link = await loginLink(node)
await page.goto(link.replace(/#.*/, ''))
await page.getByLabel('Token').waitFor()
await shoot(page, 'sign-in', '/')
await page.goto(link)
await page.getByText('Deploy your first function').waitFor()
await shoot(page, 'empty', '/')
const failed = await openShop(cluster.nodes, node)
await backdateDeploys(page)
await page.reload()
const checkout = '/functions/shop/checkout'
const shots: [name: string, hash: string, button?: string][] = [
  ['overview', '/?range=6h'],
  ['apps', '/apps'],
  ['app', '/apps/shop?range=6h'],
  ['app-services', '/apps/billing?range=6h'],
  ['stop', '/apps/billing', 'Stop billing/web'],
  ['app-deploys', '/apps/shop?tab=deploys'],
  ['app-storage', '/apps/shop?tab=storage'],
  ['app-settings', '/apps/shop?tab=settings'],
  ['functions', '/functions'],
  ['function', `${checkout}?range=6h`],
  ['database', '/functions/billing/db'],
  ['function-volume', '/functions/shop/reviews'],
  ['versions', `${checkout}?tab=versions`],
  ['traffic', `${checkout}?tab=versions`, 'Shift traffic'],
  ['settings', `${checkout}?tab=settings`],
  ['limits', `${checkout}?tab=settings`, 'Edit limits'],
  ['value', `${checkout}?tab=settings`, 'Edit variable REGION'],
  ['test', `${checkout}?tab=test`, 'Send'],
  ['logs', '/logs'],
  ['queue', '/queue'],
  ['call', `/queue/${failed}`],
  ['replay', `/queue/${failed}`, 'Edit input'],
  ['schedules', '/schedules'],
  ['cluster', '/cluster'],
  ['access', '/access'],
]
for (const shot of shots) await shoot(page, ...shot)
for (const [name, ...rest] of shots) await shoot(page, `phone-${name}`, ...rest)
await page.unrouteAll({ behavior: 'ignoreErrors' })
if (wanted.length === 0) {
  await Promise.all([1, 2].map(at => cluster.node(at).stop('SIGKILL')))
  await page.getByText('No quorum:').waitFor()
  await shoot(page, 'no-quorum', '/')
}
