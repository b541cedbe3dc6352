import { expect, test } from 'bun:test'
import { withInstalledImports } from '../../../src/runtime/packages/imports.ts'

const rewritten = (code: string) =>
  withInstalledImports('a.ts', code, (name, kind) =>
    /\bws$/.test(name) ? `/${kind}.js` : undefined,
  )

test.each([
  [`import{a}from"ws";a()`, `import{a}from"/import.js";a()`],
  [`#!/bin/node\nexport * from\n'ws'`, `#!/bin/node\nexport * from\n"/import.js"`],
  ['import(`ws`)', 'import("/import.js")'],
  [`import(\n// a comment\n'ws')`, `import(\n// a comment\n"/import.js")`],
  [`if (a) return; with (a) import('ws')`, `if (a) return; with (a) import("/import.js")`],
  [`require('next/dist/compiled/ws')`, 'require("/require.js")'],
  [`import 'ws'; log("import 'ws'")`, `import "/import.js"; log("import 'ws'")`],
  [`import 'undici'`, 'import "fnd:undici"'],
])('%j is rewritten', (code, expected) => {
  expect(rewritten(code)).toBe(expected)
})

test.each([
  `import 'abort-controller'`,
  `require('ws')`,
  `import type { A } from 'ws'; let a: import('ws').B`,
  `// import 'ws'\nlog(\`import(name)\`, /import(a)/, 'ws')`,
  'class A { import(a) {} }; loader.import(a)',
  `import 'ws'; not ( code`,
])('%j stays as it is', code => {
  expect(rewritten(code)).toBe(code)
})
