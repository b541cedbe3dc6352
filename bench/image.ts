/**
 * Measures the deploy of a Dockerfile to a server with another daemon: what a change in the last
 * layer uploads, and the peak memory of the client and the server. Needs root.
 *
 * npm run bench -- image [--megabytes 300,900]
 */
import { randomBytes } from 'node:crypto'
import { appendFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { Daemon } from '../test/system/docker/daemon.ts'
import { makeImages } from '../test/system/docker/images.ts'
import { type Figure, printFigures } from './figures.ts'
import { BenchFnd, binary, statusMb } from './fnd.ts'
import { uploadedBytes } from './uploaded.ts'

const { values } = parseArgs({ options: { megabytes: { type: 'string', default: '300,900' } } })

/** Random bytes, so that compression hides nothing. */
async function buildBase(builder: Daemon, dir: string, megabytes: number): Promise<void> {
  await makeImages(builder.docker, ['fn-static'])
  for (let count = 0; count < megabytes; count++) appendFileSync(`${dir}/data`, randomBytes(1e6))
  writeFileSync(`${dir}/Dockerfile`, 'FROM fn-static:1\nCOPY data /\n')
  await Bun.$`docker --host ${builder.host} build --tag base:1 ${dir}`.quiet()
  rmSync(`${dir}/data`)
}

async function measure(megabytes: number): Promise<Figure[]> {
  await using builder = await Daemon.start()
  await using runner = await Daemon.start({ bridge: true })
  await using fnd = await BenchFnd.start({ FND_DOCKER_HOST: runner.host, FND_WAIT_TIMEOUT: '5m' })
  const dir = join(fnd.dir, 'site')
  mkdirSync(dir)
  await buildBase(builder, dir, megabytes)
  writeFileSync(`${dir}/Dockerfile`, 'FROM base:1\nCOPY code /\n')
  let clientMb = 0
  const deploy = async (url: string): Promise<void> => {
    writeFileSync(`${dir}/code`, randomBytes(1e6))
    const env = { ...Bun.env, FND_URL: url, FND_TOKEN: fnd.token, DOCKER_HOST: builder.host }
    const child = Bun.spawn([binary, 'deploy', dir], { env, stdout: 'ignore', stderr: 'pipe' })
    const errors = await child.stderr.text()
    if ((await child.exited) !== 0) throw new Error(errors)
    clientMb = Math.max(clientMb, (child.resourceUsage()?.maxRSS ?? 0) / 2 ** 20)
    const response = await fetch(`${fnd.url}/t/site/site`)
    if (!response.ok) throw new Error(await response.text())
  }
  await deploy(fnd.url)
  const percent = (100 * (await uploadedBytes(fnd.port, deploy))) / (megabytes * 1e6)
  return [
    { name: `${megabytes} MB: uploaded by a redeploy`, value: percent, unit: '%', targetMax: 5 },
    { name: `${megabytes} MB: peak memory of the client`, value: clientMb, unit: 'MiB' },
    {
      name: `${megabytes} MB: peak memory of the server`,
      value: statusMb(fnd.pid, 'VmHWM'),
      unit: 'MiB',
    },
  ]
}

const figures: Figure[] = []
for (const size of values.megabytes.split(',')) figures.push(...(await measure(Number(size))))
printFigures(figures)
