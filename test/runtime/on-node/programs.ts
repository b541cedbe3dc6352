/** Programs that need fnd's loader, each with the value that it prints. */
import { mkdtempDisposableSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { nodeFileNames } from '../../../src/runtime/on-node/file-names.ts'
import { nodeSources } from '../../../src/runtime/on-node/source.ts'
import { type Files, writeFiles } from '../../files.ts'

export interface Program {
  /** The entry is `main.ts`. It has the global `print`. */
  readonly files: Files
  readonly prints: unknown
  /** Absent if the program runs both as CommonJS and as ES modules. */
  readonly format?: Format
}

export type Format = 'commonjs' | 'module'

const text = (value: string) => [value.length, ...Buffer.from(value)]
const section = (id: number, ...bytes: number[]) => [id, bytes.length, ...bytes]

/** Exports `twice(n)`, which returns `add(n, n)` of `./maths_bg.js`. */
export const twiceWasm = Uint8Array.of(
  ...[0, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
  ...section(1, 2, 0x60, 2, 0x7f, 0x7f, 1, 0x7f, 0x60, 1, 0x7f, 1, 0x7f),
  ...section(2, 1, ...text('./maths_bg.js'), ...text('add'), 0, 0),
  ...section(3, 1, 1),
  ...section(7, 1, ...text('twice'), 0, 1),
  ...section(10, 1, 8, 0, 0x20, 0, 0x20, 0, 0x10, 0, 0x0b),
)

/** Only the WebAssembly imports `maths_bg.js`. */
export const wasmPackFiles = {
  'pkg/package.json': '{"type":"module"}',
  'pkg/maths.js': `import * as wasm from './maths_bg.wasm'
    export const twice = n => wasm.twice(n)`,
  'pkg/maths_bg.js': 'export function add(a, b) { return a + b }',
  'pkg/maths_bg.wasm': twiceWasm,
}

export const programs: Readonly<Record<string, Program>> = {
  'classes and functions keep their names': {
    files: {
      'main.ts': `import anonymous, { Product, inner, arrow, other } from './names'
        import Nameless from './class'
        import value from './value'
        function local() {
          class Product {}; function inner() {}; return [Product.name, inner.name]
        }
        print([anonymous, Nameless, value, Product, arrow, other, ...inner()].map(one => one.name)
          .concat(local()))`,
      'names.ts': `export const Product = class Product extends Map {}
        export const arrow = () => {}, other = function () {}
        export function inner() { class Product {}; function arrow() {}; return [Product, arrow] }
        export default async function () {}`,
      'class.ts': 'export default class {}',
      'value.ts': 'export default (() => {}) as Function',
    },
    prints: 'default default default Product arrow other Product arrow Product inner'.split(' '),
  },
  'syntax that Node lacks is compiled, and keeps its names too': {
    files: {
      'main.ts': `import { Order, Shop, Size } from './shop'
        import old = require('./old.cts')
        const closed: string[] = []
        { using _ = { [Symbol.dispose]: () => closed.push('größe') } }
        print([Order.name, Order.seen, new Order(Size.Large).size, Shop.Item.name, old(), closed])`,
      'shop.ts': `const seen = (value: any, { name }: any) => { value.seen = name }
        export const enum Size { Small, Large }
        export @seen class Order { accessor id = 1; constructor(readonly size: Size) {} }
        export namespace Shop { export class Item {} }`,
      'old.cts': `import { sep } from 'node:path'\nexport = () => sep`,
    },
    prints: ['Order', 'Order', 1, 'Item', '/', ['größe']],
  },
  'the code is strict': {
    files: {
      'main.ts': `import { self, tag } from './self'
        import plain from './plain.cts'
        let write = 'ignored'
        try { (Object.freeze({ a: 1 }) as any).a = 2 } catch (error) { write = error.name }
        print([write, self(), tag\`\`, plain.self.call(undefined)])`,
      'self.ts': 'export function self() { return typeof this }\nexport const tag = self',
      'plain.cts': 'exports.self = function (): string { return typeof this }',
    },
    prints: ['TypeError', 'undefined', 'undefined', 'undefined'],
  },
  'imports run first, follow their variables, and can be shadowed': {
    files: {
      'main.ts': `#!/usr/bin/env node
        increment()
        import { count, increment, Box, "a-b" as dashed, all, renamed } from './barrel'
        const shadowed = [(count => count)(7), (() => { { var count = 8 } return count })()]
        try { throw 9 } catch (count) { shadowed.push(count) }
        class Holder { count = count; static { increment() } [count]() {} }
        const { given = count } = {} as any
        print([{ count }, shadowed, new Holder(), given,
          new Box().size, dashed, all.count, renamed])`,
      'barrel.ts': `export * from './counter'
        export * as all from './counter'
        import { count } from './counter'
        export { count as renamed }`,
      'counter.ts': `export let count = 0
        export function increment() { count++ }
        export class Box { size = 3 }
        const { dashed } = { dashed: 'dash' }
        export { dashed as "a-b" }`,
    },
    prints: [{ count: 2 }, [7, 8, 9], { count: 2 }, 2, 3, 'dash', 2, 2],
  },
  'a function can be called in a cycle before its module has run': {
    files: {
      'main.ts': `import { early } from './a'\nprint(early)`,
      'a.ts': `export { early } from './b'\nexport function word() { return 'hoisted' }`,
      'b.ts': `import { word } from './a'\nexport const early = word()`,
    },
    prints: 'hoisted',
  },
  'the code may declare the names of CommonJS, or use them without': {
    files: {
      'main.ts': `import { createRequire } from 'node:module'
        import { dirname } from 'node:path'
        import { fileURLToPath } from 'node:url'
        import { loaded } from './undeclared'
        const require = createRequire(import.meta.url)
        const __dirname = dirname(fileURLToPath(import.meta.url))
        const exports = 1, module = 2, Object = 3
        export const sum = exports + module + Object
        print([require(__dirname + '/a.json'), sum, loaded, import.meta.main])`,
      'undeclared.ts': `export const loaded = [require(__dirname + '/a.json'), import.meta.main]`,
      'a.json': '5',
    },
    prints: [5, 6, [5, false], true],
  },
  'any property of CommonJS can be imported and exported': {
    files: {
      'main.ts': `import * as all from 'old'
        import { again } from './again'
        import path, * as paths from 'node:path'
        print([all.computed, all.default.computed, again, path.sep, paths.sep])`,
      'again.ts': `export { computed as again } from 'old'`,
      'node_modules/old/index.js': `module.exports = Object.fromEntries([['computed', 1]])`,
    },
    prints: [1, 1, 1, '/', '/'],
  },
  'a stack trace has the line and the column of the source': {
    files: {
      'main.ts': `import {
          same,
          other,
        } from 'old'
        interface Unused {}
        const error = same(same(same(other)))
          .map(() =>
            new Error())
          .map(same)
          .map(same)[0]
        print(/main.ts:\\d+:\\d+/.exec(error.stack)[0])`.replace(/^ {8}/gm, ''),
      'node_modules/old/index.js': 'exports.same = value => value; exports.other = [1]',
    },
    prints: 'main.ts:8:5',
  },
  'an error in a file appears only when that file is loaded': {
    files: {
      'main.ts': `import { a } from './a.ts'
        import { b } from './a.tsx'
        import('./broken').catch(error => print([a, b, /broken.ts:2/.test(error.message)]))`,
      'a.ts': 'export const a: number = 1',
      'a.tsx': 'export const b: number = 2',
      'broken.ts': '\nexport const = 1',
    },
    prints: [1, 2, true],
  },
  'computed names are found as by TypeScript, and missing ones start no compiler': {
    files: {
      'main.ts': `import { readFileSync } from 'node:fs'
        const runs = () => readFileSync(process.env.RUNS!, 'utf8').length
        const load = (name: string) => import(name).then(all => all.word, () => 'missing')
        async function main() {
          const words = []
          for (const name of ['./texts/en', './texts/en.js', './texts', '@/en', 'old/' + 'part'])
            words.push(await load(name))
          words.push(require('@/' + words[0]).word)
          words.push(require.resolve('./texts/' + words[0]).slice(-5))
          const before = runs()
          for (const name of ['./texts/xx.ts', '@/xx', 'xx', './a\\0', './xx/../texts/en'])
            words.push(await load(name))
          try { require('./texts/' + before) } catch (error) { words.push(error.code) }
          print([words.join(), runs() - before])
        }
        main()`,
      'texts/en.ts': `export const word: string = 'en'`,
      'texts/index.ts': `export const word: string = 'index'`,
      'node_modules/old/part.js': `exports.word = 'part'`,
      'tsconfig.json': '{"compilerOptions":{"paths":{"@/*":["./texts/*"]}}}',
    },
    prints: ['en,en,index,en,part,en,en.ts,missing,missing,missing,missing,en,MODULE_NOT_FOUND', 0],
  },
  'WebAssembly is instantiated with its imports': {
    files: {
      'main.ts': `import { twice } from './pkg/maths.js'
        import * as wasm from './pkg/maths_bg.wasm'
        print([twice(2), wasm.twice(3)])`,
      ...wasmPackFiles,
    },
    prints: [4, 6],
  },
  'packages have the whole `require`, also after the code has registered a hook': {
    format: 'module',
    files: {
      'main.ts': `import { register } from 'node:module'
        import { word } from 'outer'
        register('data:text/javascript,export const load = (url, all, next) => next(url, all)')
        print([word, (await import('late')).cache])`,
      'node_modules/outer/index.js': `exports.word = require('inner')()`,
      'node_modules/inner/package.json':
        '{"exports":{"module-sync":"./sync.mjs","default":"./index.js"}}',
      'node_modules/inner/sync.mjs': `import call from './index.js'
        export { call as 'module.exports' }`,
      'node_modules/inner/index.js': `module.exports = () => 'ok'`,
      'node_modules/late/index.js': 'exports.cache = typeof require.cache',
    },
    prints: ['ok', 'object'],
  },
}

export const programCases = Object.entries(programs).flatMap(([title, program]) =>
  (program.format ? [program.format] : (['commonjs', 'module'] as const)).map(
    format => [title, format, program] as const,
  ),
)

let sources: ReturnType<typeof nodeSources> | undefined

/** Runs the program as an instance would, and returns what it has printed. */
export async function runProgram(node: string, { files }: Program, format: Format) {
  using dir = mkdtempDisposableSync(join(tmpdir(), 'fnd-loader-'))
  const at = (path: string) => join(dir.path, path)
  sources ??= nodeSources()
  const all = {
    ...(await sources),
    ...files,
    'package.json': format === 'module' ? '{"type":"module"}' : '{}',
    'print.cjs': 'globalThis.print = value => console.log(JSON.stringify(value))',
    // This counts the runs of the compiler.
    fnd: `#!/bin/sh\necho >>'${at('runs')}'\nexec '${process.execPath}' "$@"`,
  }
  writeFiles(at('.'), all, 0o755)
  const loader = pathToFileURL(at(nodeFileNames.loader))
  loader.searchParams.set('fnd', at('fnd'))
  if (format === 'commonjs') loader.searchParams.set('commonJs', '1')
  const flags = [`--require=${at('print.cjs')}`, `--import=${loader.href}`]
  const child = Bun.spawn([node, ...flags, at('main.ts')], {
    env: { RUNS: at('runs') },
    stderr: 'pipe',
  })
  const [output, errors] = await Promise.all([child.stdout.text(), child.stderr.text()])
  if ((await child.exited) !== 0) throw new Error(errors)
  return JSON.parse(output)
}
