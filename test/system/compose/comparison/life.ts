/** Stacks whose services end, fail, or wait for each other. */
import { idle, type Stacks, serve } from './run.ts'

const volumes = ['data:/data']
const failingCheck = 'a health check that fails, or whose program is missing'

/** The service `log` collects words in /tmp/notes, so that their senders need no volume. */
const log = { script: serve }
const note = (word: string): string =>
  `until wget -qO /dev/null http://log:8000/cgi-bin/note?${word}; do sleep 1; done`

export const lifeStacks: Stacks = {
  async 'seeds run once in each deploy'(run) {
    const depends_on = ['log']
    run.define({
      log,
      plain: { script: note('plain'), depends_on },
      retried: { script: note('retried'), depends_on, restart: 'on-failure' },
      job: { script: note('job'), depends_on, restart: 'no' },
      base: {},
    })
    for (const count of [1, 2]) {
      await run.up()
      // A wrong restart would come within this time.
      await Bun.sleep(5000)
      await run.sees(
        'log',
        'sort /tmp/notes | uniq -c',
        `${count} job ${count} plain ${count} retried`,
      )
    }
  },

  async 'workers keep exiting'(run) {
    const worker = (name: string, code: number): string =>
      `echo run >> /data/${name}; until test -e /data/go; do sleep 1; done; exit ${code}`
    run.define({
      box: { script: serve, volumes },
      always: { script: worker('always', 0), restart: 'always', volumes },
      limited: { script: worker('limited', 1), restart: 'on-failure:1', volumes },
    })
    await run.up()
    await run.exec('box', 'touch /data/go; sleep 10')
    await run.sees('box', 'head -3 /data/always', 'run run run')
    await run.sees('box', 'head -3 /data/limited', {
      row: 'restart',
      compose: 'run run',
      fnd: 'run run run',
    })
    await run.up({ row: 'a service that exits during its start', compose: 'ok', fnd: 'fails' })
  },

  async 'a migration runs between its database and the app'(run) {
    const healthcheck = { test: 'wget -qO- 127.0.0.1:8000', interval: '1s', retries: 30 }
    const define = (release: string, code: number): void =>
      run.define({
        db: { script: `sleep 3; echo db >> /data/order; ${serve}`, volumes, healthcheck },
        migrate: {
          script: `wget -qO- db:8000 && echo migrate >> /data/order; exit ${code}`,
          depends_on: { db: { condition: 'service_healthy' } },
          volumes,
        },
        web: {
          script: `echo web >> /data/order; ${serve}`,
          depends_on: { migrate: { condition: 'service_completed_successfully' } },
          environment: [`RELEASE=${release}`],
          volumes,
        },
      })
    define('v1', 0)
    await run.up()
    await run.sees('db', 'cat /data/order', 'db migrate web')
    await run.up()
    await run.sees('db', 'cat /data/order', 'db migrate web migrate')
    define('v2', 3)
    await run.up('fails')
    await run.sees('web', 'echo $RELEASE', { row: 'an update', compose: 'down', fnd: 'v1' })
  },

  async 'a service becomes unhealthy'(run) {
    const healthcheck = { test: 'test ! -e /tmp/sick', interval: '1s', retries: 2 }
    const script = `rm -f /tmp/sick; echo start >> /data/starts; ${serve}`
    run.define({ web: { script, volumes, healthcheck } })
    await run.up()
    await run.exec('web', 'touch /tmp/sick')
    await Bun.sleep(8000)
    await run.sees('web', 'cat /data/starts', {
      row: failingCheck,
      compose: 'start',
      fnd: 'start start',
    })
  },

  async 'the image lacks the program of its health check'(run) {
    const web = { script: serve, ports: ['9003:8000'] }
    run.define({ web: { ...web, healthcheck: { test: ['CMD', 'curl'], interval: '2s' } } })
    await run.up({ row: failingCheck, compose: 'ok', fnd: 'fails' })
    run.define({ web: { ...web, healthcheck: { disable: true } } })
    await run.up()
    await run.visit('web', 9003, 'hello')
  },

  async 'schedulers are updated'(run) {
    for (const release of ['v1', 'v2']) {
      const loop = (name: string): string =>
        `trap '${note(`${name}-end`)}; exit' TERM; ${note(`${name}-${release}`)}
        test ${name} = clock || httpd -p 8000; while :; do sleep 0.2; done`
      run.define({
        log,
        clock: { script: loop('clock'), restart: 'always' },
        alone: { script: loop('alone'), deploy: { update_config: { order: 'stop-first' } } },
        server: { script: loop('server') },
      })
      await run.up()
      await run.sees('log', `grep ${release} /tmp/notes | sort -u | wc -l`, '3')
    }
    const events = (name: string): string => `sed -n s/${name}-//p /tmp/notes`
    await run.sees('log', events('clock'), 'v1 end v2')
    await run.sees('log', events('alone'), 'v1 end v2')
    await run.sees('log', events('server'), {
      row: 'an update',
      compose: 'v1 end v2',
      fnd: 'v1 v2 end',
    })
  },

  async 'a first start fails until its config is corrected'(run) {
    const row = 'a service that exits during its start'
    run.write({ 'conf/mode': 'bad' })
    run.define({
      app: {
        script: `touch /conf/log; grep good /conf/mode && ${serve}`,
        volumes: ['./conf:/conf'],
        ports: ['9004:8000'],
      },
      front: { script: serve, depends_on: ['app'] },
      other: { script: serve },
    })
    await run.up({ row, compose: 'ok', fnd: 'fails' })
    await run.sees('other', 'echo up', 'up')
    await run.sees('front', 'echo up', { row, compose: 'up', fnd: 'down' })
    run.write({ 'conf/mode': 'good' })
    await run.up()
    await run.visit('app', 9004, 'hello')
  },

  async 'the whole stack is restarted'(run) {
    run.define({
      db: { script: `echo start >> /data/db; ${serve}`, volumes },
      web: { script: `echo start >> /data/web; ${serve}`, volumes, depends_on: ['db'] },
      seed: { script: 'echo start >> /data/seed', volumes },
      job: { script: 'echo start >> /data/job', volumes, restart: 'no' },
    })
    await run.up()
    await run.sees('db', 'ls /data', 'db job seed web')
    await run.restart()
    await run.sees('db', 'cd /data; grep -c . db web', 'db:2 web:2')
    await run.sees('db', 'cd /data; grep -c . job seed', {
      row: 'a restart of the stack',
      compose: 'job:2 seed:2',
      fnd: 'job:1 seed:1',
    })
  },

  async 'a restart of fnd repeats no seed'(run) {
    run.define({
      web: { script: serve, volumes, restart: 'always', ports: ['9005:8000'] },
      seed: { script: 'echo seed >> /data/rows', volumes },
      worker: { script: idle, restart: 'unless-stopped' },
    })
    await run.up()
    for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
      await run.restartServer(signal)
      await run.visit('web', 9005, 'hello')
      await run.sees('worker', 'sleep 3; echo up', 'up')
      await run.sees('web', 'cat /data/rows', 'seed')
    }
  },
}
