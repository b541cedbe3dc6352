/** `fnd service` and the unit under a real systemd: failures, restarts, reloads and takeovers. */

import { afterAll, beforeAll, beforeEach, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { firstBootMs, Machine } from './machine.ts'
import { checkVolume } from './volume-checks.ts'

const fixtures = join(import.meta.dir, 'fixtures')
const hello = 'curl -fsS http://127.0.0.1:8080/t/default/hello'
let machine: Machine

const run = (script: string): Promise<string> => machine.run(script)
const show = (property: string): Promise<string> => run(`systemctl show fnd -P ${property}`)
const settings = (): Promise<string> => run('grep -v "^#" /etc/fnd/fnd.env || true')

function untilSucceeds(script: string) {
  return until(async () => (await machine.attempt(script)).code === 0, script, 30_000)
}

async function expectFailure(script: string, code: number, cause: string): Promise<void> {
  expect(await machine.attempt(script)).toEqual({ code, text: expect.stringContaining(cause) })
}

function makeCertificate(name: string): Promise<string> {
  return run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 \\
    -subj /CN=${name} -addext subjectAltName=DNS:${name} -keyout key.pem -out cert.pem`)
}

/** Starts another server beside the service, and returns a join token of its cluster. */
async function startOther(): Promise<string> {
  await run(`systemd-run --unit=other --collect --service-type=notify -E XDG_STATE_HOME=/srv \\
    /root/fnd serve --data /srv/other --listen 127.0.0.1:7000`)
  return run('FND_DATA=/srv/other ./fnd --url 127.0.0.1:7000 token')
}

/** Returns the outcomes of requests to `urls` while `script` runs. */
async function outcomesDuring(script: string, ...urls: string[]): Promise<string[]> {
  const counts = await run(`rm -f stop started; BUN_BE_BUN=1 ./fnd hammer.js ${urls.join(' ')} &
    trap 'touch stop; wait' EXIT
    until [ -e started ]; do sleep 0.05; done
    { ${script}; } > /dev/null 2>&1`)
  return Object.keys(JSON.parse(counts)).sort()
}

beforeAll(async () => {
  machine = await Machine.boot()
  await machine.put(binary, 'fnd')
  await machine.put(join(fixtures, 'hammer.js'))
  await machine.put(join(fixtures, 'type-exec.service'))
  await machine.write('hello.ts', 'export default () => "Hello"')
}, firstBootMs)

beforeEach(async () => {
  await run(`./fnd service uninstall; systemctl stop other || true
    ip link delete eth0 || true
    rm -rf /var/lib/fnd /etc/fnd /srv/* /etc/systemd/system/fnd.service.d`)
})

afterAll(() => machine?.[Symbol.asyncDispose](), 60_000)

test('without root or systemd, or with bad settings, nothing is installed', async () => {
  const nobody = 'install fnd /srv/fnd; setpriv --reuid 65534 --clear-groups --regid 65534'
  await expectFailure(`${nobody} /srv/fnd service install`, 1, 'needs root')
  const hidden = "unshare -m sh -c 'mount -t tmpfs none /run/systemd; ./fnd service install'"
  await expectFailure(hidden, 1, 'does not run systemd')
  await expectFailure('./fnd service install --listen nowhere', 2, '"nowhere" is not host:port')
  await expectFailure('FND_VOTERS=2 ./fnd service install', 2, 'FND_VOTERS')
  await expectFailure('./fnd service install --tls-cert no.pem', 2, 'no file /root/no.pem')
  await expectFailure('./fnd service install --data /tmp/data', 2, 'cannot see /tmp/data')
  expect(await run('find /usr/local/bin /etc /var/lib -name "fnd*"')).toBe('')
})

test('a failed start names its cause and leaves the previous state', async () => {
  const token = await startOther()
  await expectFailure(
    './fnd service install --listen :7000 --peer-listen :7002',
    1,
    '7000 is in use',
  )
  const forged = `${token.slice(0, -8)}AAAAAAAA`
  const join = './fnd service install --join 127.0.0.1:7001 --join-token'
  await expectFailure(`rm -r /var/lib/fnd; ${join} ${forged}`, 1, 'token')
  expect([await show('ActiveState'), await show('UnitFileState')]).toEqual(['inactive', 'disabled'])
  expect(await settings()).toBe('')

  await run('./fnd service install --name kept; fnd deploy hello.ts')
  await expectFailure('fnd service install --listen :7000', 1, 'runs again with its previous')
  await expectFailure(`${join} ${token}`, 1, 'holds a cluster of its own')
  await expectFailure('fnd service install --join 127.0.0.1:7500', 1, 'holds a cluster of its own')
  expect(await settings()).toBe('FND_NAME=kept')
  expect(await run(hello)).toBe('Hello')
})

test('an executable that cannot read the data replaces nothing', async () => {
  await run('./fnd service install; systemctl stop fnd')
  const upgrade = `new (require('bun:sqlite').Database)('/var/lib/fnd/store/state.db')
    .run('UPDATE meta SET cluster_version = 100')`
  await machine.write('upgrade.js', upgrade)
  await run('BUN_BE_BUN=1 ./fnd upgrade.js; echo newer > /usr/local/bin/fnd')
  await expectFailure('./fnd service install --name other', 1, 'a newer fnd has upgraded')
  expect([await run('cat /usr/local/bin/fnd'), await settings()]).toEqual(['newer', ''])
})

test('a token file is read once, and may be deleted', async () => {
  await machine.write('/tmp/token', await startOther())
  await run('FND_JOIN_TOKEN_FILE=/tmp/token ./fnd service install --join 127.0.0.1:7001')
  await run('rm /tmp/token; systemctl restart fnd')
  expect(await show('StatusText')).toEndWith('as a member of a cluster')
})

test('no call fails while a single node restarts or upgrades; a stopped one refuses', async () => {
  await run('./fnd service install; fnd deploy hello.ts')
  const script = 'for i in 1 2 3; do systemctl restart fnd; done; ./fnd service install'
  expect(await outcomesDuring(script, 'http://127.0.0.1:8080/t/default/hello')).toEqual(['200'])
  await run('systemctl stop fnd')
  await expectFailure(`${hello} -m 10`, 7, 'connect')
  await expectFailure('fnd status', 3, 'systemctl status fnd')
})

test('an invalid setting fails the restart, and clients are refused', async () => {
  await run('./fnd service install; echo FND_VOTERS=2 >> /etc/fnd/fnd.env')
  await expectFailure('systemctl restart fnd', 1, 'failed')
  await untilSucceeds(`${hello} -m 2 || [ $? = 7 ]`)
  expect(await show('ActiveState')).toBe('failed')
})

test('clients do not wait while systemd retries a start that keeps failing', async () => {
  await machine.write('/etc/systemd/system/fnd.service.d/slow.conf', '[Service]\nRestartSec=60\n')
  await run('./fnd service install; echo FND_TLS_CERT_FILE=/etc/none >> /etc/fnd/fnd.env')
  await expectFailure('systemctl restart fnd', 1, 'failed')
  await untilSucceeds(`${hello} -m 2 || [ $? = 7 ]`)
  expect(await show('SubState')).toBe('auto-restart')
})

test('a restart with another address frees the old socket', async () => {
  await run('./fnd service install; fnd deploy hello.ts')
  await run('fnd service install --listen 127.0.0.1:8080')
  await run('fnd service install --listen 127.0.0.1:8079')
  expect(await run("ss -Hltn | awk '{ print $4 }' | sort")).toBe('127.0.0.1:8079\n127.0.0.1:8080')
  expect([await show('NFileDescriptorStore'), await show('NRestarts')]).toEqual(['1', '0'])
  expect(await run('fnd call default/hello')).toBe('Hello')
  await run('fnd --url 127.0.0.1:8079 status; systemctl start fnd-backup')
})

test('TLS from relative paths in /root: commands, restarts and reloads work', async () => {
  await makeCertificate('first.test')
  await run(`./fnd service install --listen :443 --redirect-listen :80 --data data \\
    --tls-cert cert.pem --tls-key key.pem --log-level warn
    cd /; fnd deploy /root/hello.ts; test -e /root/data/store; systemctl start fnd-backup`)
  const urls = ['https://127.0.0.1/t/default/hello', 'http://127.0.0.1/']
  const restarts = 'for i in 1 2; do systemctl restart fnd; done'
  expect(await outcomesDuring(restarts, ...urls)).toEqual(['200', '308'])

  const pid = await show('MainPID')
  await makeCertificate('second.test')
  await run(`sed -i s/=warn/=debug/ /etc/fnd/fnd.env; echo FND_NAME=other >> /etc/fnd/fnd.env
    systemctl reload fnd`)
  await untilSucceeds(`journalctl -u fnd | grep '"logLevel":"debug"'`)
  expect(await run('journalctl -u fnd -n 9')).toMatch(/\["FND_NAME"\].*only after a restart/)
  await run('curl -fsS --cacert cert.pem --resolve second.test:443:127.0.0.1 https://second.test/')
  await run('echo FND_LOG_LEVEL=loud >> /etc/fnd/fnd.env; systemctl reload fnd')
  await untilSucceeds('journalctl -u fnd | grep "cannot reload.*loud"')
  expect(await show('MainPID')).toBe(pid)
})

test('a database outside a volume is saved after a crash of fnd', async () => {
  await run(`./fnd service install; mkdir -p rows
    echo 'jobs: echo $(date +%N) > shop.db; sleep 600' > rows/Procfile; fnd deploy rows --app shop`)
  await untilSucceeds('[ $(systemctl show fnd -P NFileDescriptorStore) = 2 ]')
  await run(`kill -KILL ${await show('MainPID')}`)
  await untilSucceeds('fnd status | grep discarded/shop/rows')
  expect(await run('cat /var/lib/fnd/discarded/shop/rows/*/shop.db')).toMatch(/^\d{9}$/)
  await run('fnd apps rm shop --recursive --yes')
  await untilSucceeds('[ $(systemctl show fnd -P NFileDescriptorStore) = 1 ]')
})

test('the watchdog leaves a healthy server alone and replaces a stuck one', async () => {
  await machine.write('/etc/systemd/system/fnd.service.d/fast.conf', '[Service]\nWatchdogSec=4\n')
  await run('./fnd service install; fnd deploy hello.ts; sleep 6')
  expect(await show('NRestarts')).toBe('0')
  await run(`kill -STOP ${await show('MainPID')}`)
  // The connection waits in the socket that systemd holds.
  expect(await run(`${hello} -m 40`)).toBe('Hello')
  expect(await show('NRestarts')).toBe('1')
  expect(await run('fnd status')).toMatch(/fnd crashed at 2\S+Z: systemd's watchdog killed it/)
})

test('a kill is reported with its signal, and a restart or an upgrade is not', async () => {
  await run(`./fnd service install; kill -KILL $(systemctl show fnd -P MainPID)`)
  await untilSucceeds('fnd status | grep "fnd crashed at .*: it got SIGKILL"')
  for (const restart of ['systemctl restart fnd', './fnd service install'])
    expect(await run(`${restart}; fnd status`)).not.toContain('crashed')
})

test('an upgrade and an uninstall name the database that a process loses', async () => {
  await machine.write('shop/Procfile', 'web: echo rows > shop.db; exec busybox httpd -f -p $PORT')
  await run('./fnd service install; fnd deploy shop')
  expect(await run('./fnd service install --yes')).toMatch(/discards .* shop\.db/)
  await run('curl -s http://127.0.0.1:8080/t/shop/shop/')
  expect(await run('./fnd service uninstall --yes')).toMatch(/discards .* shop\.db/)
})

test('a stop waits for a running call beyond TimeoutStopSec', async () => {
  await machine.write(
    '/etc/systemd/system/fnd.service.d/fast.conf',
    '[Service]\nTimeoutStopSec=2\n',
  )
  await machine.write(
    'slow.ts',
    'export default () => (console.log("began"), Bun.sleep(5000).then(() => "done"))',
  )
  await run('./fnd service install; fnd deploy slow.ts')
  const calling = run('fnd call default/slow')
  await untilSucceeds('fnd logs default/slow | grep began')
  await run('systemctl stop fnd')
  expect([await calling, await show('Result')]).toEqual(['done', 'success'])
})

test('the server can hold a virtual IP, and functions have no capabilities', async () => {
  const source = "export default () => require('fs').readFileSync('/proc/self/status', 'utf8')"
  await machine.write('caps.js', source)
  await run(`ip link add eth0 type veth peer name eth1; ip address add 10.0.0.1/24 dev eth0
    ip link set eth0 up; ip link set eth1 up
    umask 077; ./fnd service install --virtual-ip 10.0.0.100/24; fnd deploy caps.js`)
  await untilSucceeds('curl -fsS http://10.0.0.100:8080/readyz')
  await run('fnd status')
  const sets = (await run('fnd call default/caps')).match(/(?<=^Cap\w+:\s+)\w+/gm)
  expect(new Set(sets)).toEqual(new Set(['0000000000000000']))
  const modes = await run(
    'stat -c %a /usr/local/bin/fnd /etc/systemd/system/fnd.service /etc/fnd/*',
  )
  expect(modes).toBe('755\n644\n600')
  await expectFailure('cd /; sudo -u nobody fnd apps list', 4, 'use sudo')
})

test('a manual installation is taken over with its settings and data', async () => {
  await run(`install fnd /usr/local/bin/fnd; mkdir /etc/fnd
    printf '# mine\\nFND_VOTERS = "3"' > /etc/fnd/fnd.env
    sed -e 's/fnd serve/& --listen 127.0.0.1:9000/' \\
      -e 's/^UMask.*/&\\nEnvironment="FND_NAME=manual" FND_VOTERS=1\\nNice=1/' \\
      type-exec.service > /etc/systemd/system/fnd.service
    systemctl daemon-reload; systemctl enable --now fnd`)
  await untilSucceeds('fnd deploy hello.ts')
  expect(await run('./fnd service install')).toContain('the new unit lacks Nice=1')
  expect(await run('cat /etc/fnd/fnd.env')).toBe(
    '# mine\nFND_VOTERS = "3"\nFND_NAME=manual\nFND_LISTEN=127.0.0.1:9000',
  )
  expect(await show('Type')).toBe('notify')
  expect(await run(hello.replace('8080', '9000'))).toBe('Hello')
})

test('values with quotes and spaces reach the server as they were given', async () => {
  const value = String.raw`a "b" \c $d 'e' #f %g`
  await machine.write('value', value)
  await run(`FND_ANY="$(cat value)" ./fnd service install --data '/srv/my 100% data'`)
  const environment = await run(`tr '\\0' '\\n' < /proc/${await show('MainPID')}/environ`)
  expect(environment.split('\n')).toContain(`FND_ANY=${value}`)
  await run('fnd deploy hello.ts; test -e "/srv/my 100% data/store"')
})

test('a web service writes to an overlay under the unit', async () => {
  await run(`mkdir -p site && echo deployed > site/a.txt
    echo 'Bun.serve({ fetch: () => new Response(Bun.file("a.txt")) })' > site/server.js
    # The machine's own root is an overlay, so a copy there would look like one too.
    mount -t tmpfs tmpfs /mnt
    ./fnd service install --data /mnt/data
    ./fnd deploy site --app default --start 'stat -fc %T . >> a.txt && node server.js'`)
  expect(await run('curl -fsS http://127.0.0.1:8080/t/default/site')).toMatch(/^deployed\noverlay/)
})

test('an upgrade brings CAP_LEASE, and a volume works under the unit', async () => {
  await run(`./fnd service install
    sed -i '/^CapabilityBoundingSet=/s/CAP_LEASE/CAP_CHOWN/' /etc/systemd/system/fnd.service
    systemctl daemon-reload; systemctl restart fnd`)
  expect((await machine.attempt('./fnd doctor')).text).toContain('lacks CAP_LEASE')
  await run('./fnd service install')
  const restart = () => run('systemctl restart fnd')
  await checkVolume(machine, { fnd: './fnd', port: 8080, restart })
})

test('a volume keeps its files under the unit on a host that allows no overlay', async () => {
  const noUserNamespaces = '[Service]\nRestrictNamespaces=~user\n'
  await machine.write('/etc/systemd/system/fnd.service.d/copies.conf', noUserNamespaces)
  await run('rm -f /tmp/ledger.backup; ./fnd service install')
  const restart = () => run('systemctl restart fnd')
  await checkVolume(machine, { fnd: './fnd', port: 8080, restart })
  const journal = await run(
    `journalctl -o cat _SYSTEMD_INVOCATION_ID=${await show('InvocationID')}`,
  )
  expect(journal).toContain('the host allows no overlay')
  expect(journal).toContain('"isolation":"namespaces"')
})
