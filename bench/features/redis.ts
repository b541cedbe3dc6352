/** Redis on one node, beside one `redis-server` that flushes every write. */
import { installFixtures, redisBenchmark } from '../redis/clients.ts'
import { startPeer } from '../redis/peer.ts'
import { countText, msPerThousand, type Row, type Setting, type Timing } from './setting.ts'

interface Urls {
  readonly own: string
  readonly plain: string
}

const beside = 'redis-server'
/** After a pause of up to this length, fnd has written its rows to the file. */
const writeBackMs = 11_000

async function startBoth(setting: Setting): Promise<Urls> {
  await setting.startFnd()
  await setting.shell('fnd apps create shop; fnd redis enable shop')
  const peer = setting.stack.use(await startPeer({ replicas: 0 }))
  return { own: await setting.shell('fnd redis url shop'), plain: peer.url }
}

function cli(url: string): string {
  return `redis-cli --no-auth-warning -u ${url}`
}

function onBoth({ own, plain }: Urls, name: string, timing: (url: string) => Timing): Row {
  return { name, beside, own: timing(own), plain: timing(plain) }
}

function lines(count: number, lineOf: (at: number) => string): string {
  return Array.from({ length: count }, (_, at) => `${lineOf(at)}\r\n`).join('')
}

export async function* collectionRows(setting: Setting): AsyncGenerator<Row> {
  const urls = await startBoth(setting)
  /** `redis-benchmark` puts a number below `keys`, with twelve digits, in place of each `#`. */
  const commands = (name: string, keys: number, command: string): Row => {
    const args = ['-r', String(keys), ...command.replaceAll('#', '__rand_int__').split(' ')]
    return onBoth(urls, `1,000 ${name}`, url => async () => {
      return msPerThousand(await redisBenchmark(url, 5000, args))
    })
  }
  const keyOf = (at: number) => String(at % 100).padStart(12, '0')
  const fill = (at: number) =>
    `ZADD scores ${at} user:${at}\r\nZADD top:${keyOf(at)} ${at} user:${at}\r\n` +
    `RPUSH feed:${keyOf(at)} post:${at}`
  setting.write('fill.resp', lines(20_000, fill))
  for (const url of [urls.own, urls.plain]) await setting.shell(`${cli(url)} --pipe < fill.resp`)
  const filledMs = performance.now()

  await installFixtures(setting.dir)
  await Bun.sleep(Math.max(0, filledMs + writeBackMs - performance.now()))
  yield commands('ZRANGE of 100, of any key', 100, 'ZRANGE top:# 0 99')
  yield commands(
    'ZRANGE of 100, from any score',
    19_000,
    'ZRANGE scores # +inf BYSCORE LIMIT 0 100',
  )
  yield commands('LRANGE of 100, of any key', 100, 'LRANGE feed:# 0 99')
  yield commands('ZADD', 20_000, 'ZADD scores # player:#')
  yield commands('XADD', 1, 'XADD events MAXLEN ~ 1000 * a 1')
  for (const [size, bytes] of Object.entries({ '100 bytes': 100, '50 kB': 50_000 })) {
    yield onBoth(urls, `1,000 BullMQ jobs of ${size}`, url => async () => {
      return msPerThousand(Number(await setting.shell(`node jobs.js ${url} 1000 ${bytes}`)))
    })
  }
}

export async function* keyRows(setting: Setting): AsyncGenerator<Row> {
  const urls = await startBoth(setting)
  let copies = 0
  const value = 'x'.repeat(200)
  for (const count of [1000, 100_000]) {
    const [keys, runsOnce] = [countText(count, 'keys'), count > 1000]
    const set = (at: number) => `SET session:${at} ${value}`
    setting.write('fill.resp', lines(count, set))
    await setting.shell(`${cli(urls.own)} --pipe < fill.resp`)
    yield {
      name: `fnd redis export of ${keys}`,
      beside: 'redis-cli --rdb',
      runsOnce,
      own: setting.time('fnd redis export shop - > keys.resp'),
      plain: async () => {
        await setting.shell(`${cli(urls.plain)} --pipe < fill.resp`)
        return setting.time(`${cli(urls.plain)} --rdb keys.rdb`)()
      },
    }
    yield {
      name: `fnd redis import of ${keys}`,
      beside: 'redis-cli --pipe',
      runsOnce,
      own: async () => {
        // After a flush, the old rows would be deleted during the import.
        const app = `copy${++copies}`
        await setting.shell(`fnd apps create ${app}; fnd redis enable ${app}`)
        return setting.time(`fnd redis import ${app} keys.resp`)()
      },
      plain: async () => {
        await setting.shell(`${cli(urls.plain)} FLUSHALL`)
        return setting.time(`${cli(urls.plain)} --pipe < keys.resp`)()
      },
    }
    const scan = (url: string) => setting.time(`${cli(url)} --scan | wc -l`, count)
    yield { ...onBoth(urls, `SCAN of ${keys}`, scan), runsOnce }
  }
}
