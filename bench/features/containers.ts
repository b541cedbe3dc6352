/** A Compose stack and the commands for its containers, beside Docker's own on the same daemon. */
import { installCompose } from '../../test/system/compose/docker-compose.ts'
import { Daemon } from '../../test/system/docker/daemon.ts'
import { makeServiceImage } from '../../test/system/docker/service-images.ts'
import { until } from '../../test/until.ts'
import { usualLine } from '../log-lines.ts'
import { countText, type Row, type Setting } from './setting.ts'

/** The first service is a database of the others. All listen, and stop at once. */
function stackOf(name: string, count: number, version: number): string {
  const service = (at: number) => ({
    image: 'web:1',
    init: true,
    command: 'httpd -f -p 80',
    expose: [80],
    ...(at > 0 && { environment: { VERSION: `${version}` }, depends_on: ['s0'] }),
  })
  const services = Array.from({ length: count }, (_, at) => [`s${at}`, service(at)])
  return Bun.YAML.stringify({ name, services: Object.fromEntries(services) }, null, 2)
}

export async function* containerRows(setting: Setting): AsyncGenerator<Row> {
  const composeProgram = await installCompose()
  const daemon = setting.stack.use(await Daemon.start({ bridge: true }))
  await makeServiceImage(daemon.docker, 'httpd', 'web:1')
  await setting.startFnd({ DOCKER_HOST: daemon.host })
  const [docker, compose] = [`docker -H ${daemon.host}`, `${composeProgram} -H ${daemon.host}`]

  for (const count of [2, 8]) {
    for (const [version, verb] of ['deploy', 'change'].entries()) {
      setting.write('compose.yaml', stackOf(`stack${count}`, count, version))
      yield {
        name: `${verb} of a Compose stack of ${count}`,
        beside: 'docker compose up',
        own: setting.time('fnd deploy compose.yaml'),
        plain: setting.time(`${compose} up --detach --wait`),
        runsOnce: true,
      }
    }
  }

  const enter = { own: 'fnd enter stack2/s0 --', plain: `${docker} exec -i stack2-s0-1` }
  const inBoth = (name: string, script: (command: string) => string, expected: number): Row => ({
    name: `fnd enter, ${name}`,
    beside: 'docker exec',
    own: setting.time(script(enter.own), expected),
    plain: setting.time(script(enter.plain), expected),
  })
  for (const [size, bytes] of Object.entries({ '1 kB': 1000, '100 MB': 1e8 })) {
    const zeros = `head -c ${bytes} /dev/zero`
    yield inBoth(`${size} out`, command => `${command} ${zeros} | wc -c`, bytes)
    yield inBoth(`${size} in`, command => `${zeros} | ${command} wc -c`, bytes)
  }

  let printed = 0
  for (const count of [100, 100_000]) {
    const print = `sh -c 'yes ${usualLine} | head -n ${count - printed} > /proc/1/fd/1'`
    printed = count
    await setting.shell(`${enter.own} ${print}; ${enter.plain} ${print}`)
    const own = 'fnd logs stack2/s0 -n all | grep -c order'
    await until(async () => Number(await setting.shell(`${own} || true`)) === count, 'all lines')
    yield {
      name: `fnd logs of ${countText(count, 'lines')}`,
      beside: 'docker logs',
      own: setting.time(own, count),
      plain: setting.time(`${docker} logs stack2-s0-1 | grep -c order`, count),
    }
  }
}
