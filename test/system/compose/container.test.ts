/** A service gets the container that its image expects of Compose. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { makeServiceImage } from '../docker/service-images.ts'
import { sharedDockerNode } from '../docker/shared.ts'
import { Reader, recipeMs } from '../recipes/reader.ts'

setDefaultTimeout(recipeMs)

const { daemon, fnd } = await sharedDockerNode(docker =>
  makeServiceImage(docker, 'httpd', 'box:1', ['ENV GONE=image KEPT=image']),
)

const serve = 'exec httpd -f -p 80 -h /www'
const newReader = (): Reader => new Reader({ fnd, caFile: '', dockerHost: daemon.host })

function box(script: string, keys: object = {}): object {
  return { image: 'box:1', command: ['sh', '-c', script.split('$').join('$$')], ...keys }
}

function readerWith(name: string, services: object): Reader {
  const reader = newReader()
  reader.write({ 'compose.yaml': JSON.stringify({ name, services }) })
  return reader
}

test('a container has the names, variables and limits of its file', async () => {
  const report = 'echo "$(hostname) pid=$$ $GONE/$KEPT files=$(ulimit -Sn):$(ulimit -Hn)"'
  const reader = readerWith('shape', {
    named: box(`${report} > /www/index.html; ${serve}`, {
      hostname: 'Rabbit',
      environment: ['GONE'],
      pids_limit: -1,
      ulimits: { nofile: { soft: 500, hard: 600 }, memlock: -1 },
    }),
    plain: box(`for n in $(seq 640); do sleep 600 & done; hostname -i > /www/index.html; ${serve}`),
  })
  await reader.run('fnd deploy compose.yaml')
  expect(await reader.run('fnd exec shape/named -- wget -qO- http://Rabbit')).toBe(
    'Rabbit pid=1 /image files=500:600',
  )
  expect(await reader.run('fnd exec shape/named -- wget -qO- http://fnd-plain')).toMatch(
    /^10\.[\d.]+$/,
  )
  expect(await reader.run('fnd logs shape/named')).toContain('pids_limit is lowered to 16384')
})

test('read_only and cap_drop hold in the service, in fnd enter and in fnd exec', async () => {
  const reader = newReader()
  const hardened = { read_only: true, cap_drop: ['ALL'], tmpfs: ['/tmp', '/run:exec,size=1m'] }
  const services = {
    web: box(serve, { ...hardened, ports: [80], volumes: ['data:/data'], secrets: ['key'] }),
    other: box(serve, { cap_drop: ['ALL'], cap_add: ['CHOWN', 'KILL'] }),
  }
  const top = { name: 'hard', volumes: { data: null }, secrets: { key: { file: 'key.txt' } } }
  reader.write({ 'key.txt': 'sesame', 'compose.yaml': JSON.stringify({ ...top, services }) })
  await reader.run('fnd deploy compose.yaml')
  const report = [
    'for dir in /www /tmp /data; do touch $dir/a 2>&- && echo writes $dir; done',
    'grep -E " /(tmp|run) " /proc/mounts | grep noexec | cut -d" " -f2',
    'grep -h CapBnd /proc/self/status /proc/1/status | uniq',
    'wget -qO /dev/null http://other && cat /run/secrets/key',
  ].join('; ')
  for (const command of ['enter', 'exec']) {
    expect(await reader.run(`fnd ${command} hard/web -- sh -c '${report}'`)).toBe(
      'writes /tmp\nwrites /data\n/tmp\nCapBnd:\t0000000000000000\nsesame',
    )
  }
  expect(await reader.run('fnd enter hard/other -- grep CapEff /proc/1/status')).toEndWith('0021')
})

test.each([
  ['loud', box('while :; do sleep 9 & done', { pids_limit: 30 }), /hint: .*limit of 30 processes/],
  [
    'quiet',
    box('(while :; do sleep 9 & done) 2>&-; read -t 3 line', { pids_limit: 30, stdin_open: true }),
    /hint: .*has reached its limit of 30 processes/,
  ],
  ['files', box('tee $(seq 99)', { ulimits: { nofile: 64 } }), /hint: .*limit of 64 open files/],
  ['missing', box('', { command: ['nowhere'] }), /hint: the image lacks that program/],
])('the failed start of %s names its cause', async (name, service, cause) => {
  const reader = readerWith(name, { web: { ...service, ports: [80] } })
  expect(await reader.run('! fnd deploy compose.yaml')).toMatch(cause)
  await reader.run(`fnd stop ${name}/web`)
})

test('process 1 gets its stop signal, unless it would never learn of it', async () => {
  const polite = 'trap "echo goodbye; exit" TERM; httpd -p 80; while :; do sleep 1; done'
  const reader = readerWith('stops', {
    deaf: box(serve),
    polite: box(polite),
    // An init has no handler either, but waits for its signals.
    behind: box(polite, { init: true }),
  })
  await reader.run('fnd deploy compose.yaml')
  for (const name of ['polite', 'behind']) {
    await reader.run(`fnd stop stops/${name}`)
    await reader.waitFor(`fnd logs stops/${name}`, /goodbye/)
  }
  const { id } = JSON.parse(await reader.run('fnd fns show stops/deaf --json'))
  await reader.run('fnd stop stops/deaf')
  const signals = `docker events --since 0 --until 0s -f event=kill -f label=fnd.io/fn-id=${id}`
  await reader.waitFor(signals, /signal=9/)
  expect(await reader.run(signals)).not.toContain('signal=15')
})

test('a shell stays on through a crash of fnd, and its log has plain lines', async () => {
  const reader = readerWith('shells', {
    terminal: box('tty; PS1= exec sh', { tty: true, stdin_open: true, hostname: 'terminal' }),
    piped: box('exec sh', { stdin_open: true }),
  })
  await reader.run('fnd deploy compose.yaml')
  const { id } = JSON.parse(await reader.run('fnd fns show shells/terminal --json'))
  const container = await reader.run(`docker ps -q -f label=fnd.io/fn-id=${id}`)
  const print = (text: string) =>
    reader.run(`docker exec ${container} sh -c 'echo ${text} > /dev/pts/0'`)
  await fnd.stop('SIGKILL')
  await print('meanwhile')
  await fnd.start()
  const later = newReader()
  for (const name of ['terminal', 'piped'])
    await later.waitFor(`fnd logs shells/${name}`, /has kept running/)
  await print('afterwards')
  await later.waitFor('fnd logs shells/terminal', /afterwards/)
  expect(
    (await later.run('fnd logs shells/terminal --json')).match(/(?:pts\/0|meanwhile|afterwards)./g),
  ).toEqual(['pts/0"', 'meanwhile"', 'afterwards"'])
})
