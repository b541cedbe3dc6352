/** Finds out whether TypeScript was written to be compiled to CommonJS. */
import { extname } from 'node:path'
import { isDeclaredEsm } from '../../runtime/on-node/compiler/module-type.ts'
import { compiledExtensions } from '../../runtime/on-node/compiler/protocol.ts'
import type { Tsconfig } from '../tsconfig.ts'

export function isCompiled(file: string): boolean {
  return compiledExtensions.includes(extname(file))
}

/** As with `tsc` and `tsx`, it was, unless package.json or tsconfig.json asks for ES modules. */
export function expectsCommonJs(file: string, tsconfig: Tsconfig | undefined): boolean {
  return (
    isCompiled(file) && !/^(?:es|preserve)/i.test(tsconfig?.module ?? '') && !isDeclaredEsm(file)
  )
}
