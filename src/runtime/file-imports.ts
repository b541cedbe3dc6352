/** Lets the embedded runtime import files that are not code, as their platform does. */
import { readFileSync } from 'node:fs'
import { sep } from 'node:path'
import type { Manifest } from '../model/manifests/manifest.ts'
import { compiledWasmCode, compileWasm, wasmModuleSource } from './wasm.ts'

/** Does nothing for a function that has no such imports. */
export function installFileImports(manifest: Pick<Manifest, 'platform' | 'wasmInstances'>): void {
  const { wasmInstances = [] } = manifest
  const isWorker = manifest.platform === 'cloudflare'
  if (!isWorker && wasmInstances.length === 0) return
  // Wrangler also accepts `x.wasm?module`.
  const filter = isWorker ? /\.(?:wasm(?:\?module)?|bin|html|sql)$/ : /\.wasm$/
  Bun.plugin({
    name: 'files that are not code',
    setup(build) {
      build.onLoad({ filter }, ({ path }) => {
        if (!wasmInstances.some(one => path.endsWith(sep + one)))
          return { loader: 'object', exports: { default: isWorker ? contentOf(path) : path } }
        const defaultCode = isWorker ? compiledWasmCode : JSON.stringify(path)
        return { loader: 'js', contents: wasmModuleSource(path, { isInstance: true, defaultCode }) }
      })
    },
  })
}

/** What a Worker gets. Other code gets the file's path, as is usual on Bun. */
function contentOf(path: string): unknown {
  const file = path.replace(/\?module$/, '')
  if (file.endsWith('.wasm')) return compileWasm(file)
  const bytes = readFileSync(file)
  return file.endsWith('.bin') ? new Uint8Array(bytes).buffer : bytes.toString()
}
