/** The warning of a service that nears its `--disk`. As root, the kernel enforces that limit. */
import { expect, test } from 'bun:test'
import type { WireStatus } from '../../../src/wire/operations/status.ts'
import { sharedFnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { deployService } from './setup.ts'

const fnd = sharedFnd()

async function warningsOf(name: string) {
  const status: WireStatus = await fnd.api('GET', '/fnd/v1/status?check=true')
  return status.cluster.warnings.filter(({ message }) => message.includes(`e2e/${name} `))
}

test.each([
  ['"production.log"', 'production.log'],
  ['require("os").tmpdir() + "/upload"', '/tmp/upload'],
])('the warning names the file %s, and ends when that is deleted', async (path, shown) => {
  const { name, run } = await deployService(fnd, {}, { settings: { disk: 16 } })
  await run('fs.writeFileSync("small.log", Buffer.alloc(2 ** 20, 1))')
  expect(await warningsOf(name)).toEqual([])
  await run(`fs.writeFileSync(${path}, Buffer.alloc(13 * 2 ** 20, 1))`)
  await until(async () => (await warningsOf(name)).length > 0, 'the warning appears', 60_000)
  const [warning] = await warningsOf(name)
  expect(warning).toMatchObject({
    code: 'service-disk-full',
    expected: true,
    hint:
      'write logs to stdout, delete temporary files, and keep data in a volume; or raise the ' +
      `limit, which restarts it and discards these files: fnd fns update e2e/${name} --disk 32`,
  })
  expect(warning?.message).toMatch(/has used [89]\d% of its --disk of 16 MiB, and at the limit /)
  expect(warning?.message).toEndWith(`; the largest file is ${shown} (13 MiB)`)
  await run(`fs.rmSync(${path})`)
  await until(async () => (await warningsOf(name)).length === 0, 'the warning ends', 60_000)
})
