/** Stacks that depend on the ports, names, limits, signals and variables of their containers. */
import { idle, type Stacks, serve } from './run.ts'

const volumes = ['data:/data']

export const containerStacks: Stacks = {
  async 'several ports are published'(run) {
    const script = `for port in 9000 3000 80; do
      mkdir /$port; echo $port > /$port/index.html; httpd -p $port -h /$port; done; ${idle}`
    run.define({
      web: { script, ports: ['9006:9000', '9007:3000', '9008:80'] },
      admin: { script: serve, ports: ['127.0.0.1:9009:8000'] },
    })
    await run.up()
    await run.visit('web', 9007, '3000')
    await run.visit('web', 9006, { row: 'ports', compose: '9000', fnd: '3000' })
    await run.visit('admin', 9009, { row: 'ports', compose: 'hello', fnd: 'no page' })
    await run.sees('admin', 'wget -qO- web:9000 web:80', '9000 80')
  },

  async 'the numbers of a port are swapped'(run) {
    run.define({ web: { script: serve, ports: ['8000:9010'], 'x-fnd': { start_timeout: 10 } } })
    await run.up({ row: 'a web port that does not open', compose: 'ok', fnd: 'fails' })
    await run.visit('web', 8000, 'no page')
    run.define({ web: { script: serve, ports: ['9010:8000'] } })
    await run.up()
    await run.visit('web', 9010, 'hello')
  },

  async 'services have host names'(run) {
    const mail = { script: serve, hostname: 'mail.example.test' }
    run.define({ mail, broker: { script: serve, hostname: 'rabbit1', volumes } })
    await run.up()
    await run.sees('broker', 'hostname; wget -qO- mail.example.test:8000', 'rabbit1 hello')
    await run.sees('mail', 'hostname -f; wget -qO- rabbit1:8000', 'mail.example.test hello')
    await run.oneOff('broker', 'hostname', {
      row: 'exec, run',
      compose: 'rabbit1',
      fnd: 'fnd-broker-exec',
    })
    run.define({ mail, broker: { script: serve, hostname: 'rabbit2', volumes } })
    await run.up()
    await run.sees('broker', 'hostname', 'rabbit2')
  },

  async 'limits and terminals are set'(run) {
    const ulimits = { nofile: { soft: 1024, hard: 4096 }, nproc: 5000, memlock: 65_536 }
    run.define({
      search: { script: serve, pids_limit: 40, ulimits },
      shell: { tty: true, stdin_open: true },
      screen: { tty: true },
    })
    await run.up()
    const limits =
      'for flag in Sn Hn u l; do ulimit -$flag; done; cat $(find /sys/fs/cgroup -name pids.max)'
    await run.sees('search', limits, '1024 4096 5000 64 40')
    await run.oneOff('search', limits, '1024 4096 5000 64 40')
    for (const name of ['shell', 'screen'])
      await run.sees(name, 'readlink /proc/1/fd/0', '/dev/pts/0')
  },

  async 'only process 1 gets the stop signal'(run) {
    const script = (name: string): string => `for signal in TERM QUIT; do
      trap "echo $signal >> /data/${name}; exit" $signal; done; touch /tmp/ready
      while :; do sh -c 'trap "echo child >> /data/${name}" TERM; sleep 0.3'; done`
    for (const release of ['v1', 'v2']) {
      const shared = { volumes, environment: [`RELEASE=${release}`] }
      run.define({
        init: { ...shared, script: script('init'), init: true },
        plain: { ...shared, script: script('plain') },
        quit: { ...shared, script: script('quit'), stop_signal: 'SIGQUIT' },
      })
      await run.up()
      await run.sees('init', 'ls /tmp; cat /proc/1/comm', 'ready docker-init')
      for (const name of ['plain', 'quit'])
        await run.sees(name, 'ls /tmp; cat /proc/1/comm', 'ready sh')
    }
    await run.sees('init', 'cd /data; grep . *', 'init:TERM plain:TERM quit:QUIT')
  },

  async 'variables come from everywhere'(run) {
    run.write({ '.env': 'OF_DOT=dot', 'web.env': 'OF_FILE=file\nOF_BARE\nOF_BOTH=file' })
    const unset = ['OF_IMAGE', 'OF_NOTHING', 'OF_BOTH']
    const environment = [
      ...unset,
      'OF_DOT',
      'OF_SHELL',
      'OF_EMPTY=',
      `OF_DEFAULT=\${MISSING:-default}`,
    ]
    run.define({ web: { script: serve, env_file: 'web.env', environment } })
    run.env = { OF_SHELL: 'shell' }
    await run.up()
    await run.sees(
      'web',
      "strings /proc/1/environ | grep -E '^(OF_|PORT)' | sort",
      'OF_DEFAULT=default OF_DOT=dot OF_EMPTY= OF_FILE=file OF_SHELL=shell',
    )
    run.env = {}
    await run.up({ row: 'a variable that was set in the last deploy', compose: 'ok', fnd: 'fails' })
  },

  async 'an override file lies beside the stack'(run) {
    run.define({ web: { script: serve, environment: ['MODE=base'] } })
    run.write({ 'compose.override.yaml': 'services: {web: {environment: [MODE=override]}}' })
    await run.up()
    await run.sees('web', 'echo $MODE', {
      row: 'compose.override.yaml',
      compose: 'override',
      fnd: 'base',
    })
    await run.up('ok', 'compose.override.yaml')
    await run.sees('web', 'echo $MODE', 'override')
  },

  async 'the second file is forgotten'(run) {
    run.define({ admin: { script: serve, ports: ['9011:8000'] } })
    run.write({ 'closed.yaml': 'services: {admin: {ports: !reset []}}' })
    await run.up('ok', 'closed.yaml')
    await run.visit('admin', 9011, 'no page')
    await run.up()
    await run.visit('admin', 9011, {
      row: 'fewer files or profiles than last time',
      compose: 'hello',
      fnd: 'no page',
    })
  },
}
