import { expect, test } from 'bun:test'
import { join } from 'node:path'

/** What an entry point has of Linux: modules by their path, and the use of others in code. */
async function linuxPartsOf(entry: string): Promise<string[]> {
  const modules =
    /lmdb|bun:(?:ffi|sqlite)|systemd|^src\/(?:exec|linux|node|cli\/(?:local|service))\//
  const uses = /\/proc\/|\/sys\/fs|\/dev\/(?:stdin|fd)|systemctl/
  const root = join(import.meta.dir, '../..')
  const transpiler = new Bun.Transpiler({ loader: 'ts' })
  const found: string[] = []
  const reached = new Set([entry])
  for (const path of reached) {
    if (modules.test(path)) found.push(path)
    else if (path.endsWith('.ts')) {
      const text = await Bun.file(join(root, path)).text()
      // The adapter is a text that runs on the server.
      const code = path.endsWith('/stdio-adapter.ts') ? '' : transpiler.transformSync(text)
      if (uses.test(code)) found.push(path)
      for (const { path: name } of transpiler.scanImports(text)) {
        reached.add(name.startsWith('.') ? join(path, '..', name) : name)
      }
    }
  }
  expect(reached).toContain('src/bundler/trace/trace.ts')
  return found
}

test('the client imports nothing that needs Linux, even on demand', async () => {
  expect(await linuxPartsOf('src/client.ts')).toEqual([])
  expect(await linuxPartsOf('src/main.ts')).toEqual(['src/cli/local/linux.ts'])
})
