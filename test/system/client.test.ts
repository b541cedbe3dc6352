/** The entry point of the builds for macOS and Windows, compiled for this machine. */
import { expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd } from '../e2e/fnd.ts'

test('the client logs in, deploys functions and services, and runs no server', async () => {
  await using node = await Fnd.start()
  const cwd = join(node.dir, 'laptop')
  const client = join(node.dir, 'client')
  mkdirSync(cwd)
  await Bun.$`${process.execPath} build.ts --target client --outfile ${client}`
    .cwd(join(import.meta.dir, '../..'))
    .quiet()
  const run = async (line: string, code = 0) => {
    const result = await Bun.$`${client} ${line.split(' ')} < /dev/null`
      .cwd(cwd)
      .env({ HOME: cwd })
      .quiet()
      .nothrow()
    expect(result.exitCode, `${line}: ${result.stderr}`).toBe(code)
    return `${result.stdout}${result.stderr}`
  }
  await run(`login ${node.url} --token ${node.token}`)
  await run('init function a')
  await run('init service b')
  // Enough to be hashed on several threads.
  for (const name of ['x', 'y']) writeFileSync(join(cwd, 'b', name), Buffer.alloc(9 << 20, name))
  await run('deploy a')
  await run('deploy b')
  expect(await run('call a/hello')).toContain('Hello, world!')
  expect(await run('call b/web')).toContain('Hello, world!')
  await run('export copy --app a')
  expect(await run('diff copy --exit-code')).toContain('no changes')
  expect(await run('backup')).toContain('saved entry')
  expect(await run('dev --port 1', 2)).toMatch(/only on Linux.*WSL 2/s)
  for (const line of ['--listen :1', 'service install', 'restore x --data y']) {
    expect(await run(line, 2)).toContain('only on Linux')
  }
  expect(await run('delpoy', 2)).toContain('did you mean deploy')
})
