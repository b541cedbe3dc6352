/** Real addons that the embedded runtime cannot load, and the hint that their errors get. */
import { expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { nodeHintFor } from '../../../src/logs/exceptions/runtime-gaps.ts'

const calling = (symbol: string) => `void ${symbol}(void);
  void *napi_register_module_v1(void *env, void *exports) { ${symbol}(); return exports; }`

const addons = {
  'is built for the V8 of Node 20': `void node_module_register(void *);
    static void init(void) {}
    static struct { int version, flags; void *handle, *file, *init, *other, *name, *rest[2]; }
      module = { 115, 0, 0, "addon.c", init, 0, "addon" };
    __attribute__((constructor)) static void load(void) { node_module_register(&module); }`,
  'calls a missing function of V8': calling('_ZN2v87Isolate3NewERKNS0_12CreateParamsE'),
  'calls a missing function of libuv': calling('uv_tcp_init'),
}

test.each(Object.entries(addons))('the error of an addon that %s names Node', async (_, code) => {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-addon-'))
  using _cleanup = { [Symbol.dispose]: () => rmSync(dir, { recursive: true }) }
  await $`gcc -shared -fPIC -x c -o addon.node - < ${Buffer.from(code)}`.cwd(dir)
  const load = $`${process.execPath} -e ${`require('./addon.node')`}`.cwd(dir)
  const { stderr } = await load.env({ DO_NOT_TRACK: '1' }).quiet().nothrow()
  const hints = `${stderr}`.split('\n').flatMap(line => nodeHintFor(line) ?? [])
  expect(hints, `${stderr}`).toEqual([expect.stringContaining('--runtime node')])
})
