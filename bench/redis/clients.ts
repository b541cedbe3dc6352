/** The programs that put load on both sides. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'

/** Puts the fixtures into `dir`, with their libraries, which are no dependencies of fnd. */
export async function installFixtures(dir: string): Promise<void> {
  cpSync(join(import.meta.dir, 'fixtures'), dir, { recursive: true })
  await Bun.$`npm install --ignore-scripts --no-audit --prefer-offline`.cwd(dir).quiet()
}

/** Returns requests per second, from 50 clients. */
export async function redisBenchmark(
  url: string,
  count: number,
  args: readonly string[],
): Promise<number> {
  const { port, password } = new URL(url)
  const login = password === '' ? [] : ['-a', password]
  const csv =
    await Bun.$`redis-benchmark -p ${port} ${login} -c 50 -n ${count} --csv ${args}`.text()
  return Number(csv.trim().split('\n').at(-1)?.split('","')[1])
}
