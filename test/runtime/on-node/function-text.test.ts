/** A handler has the same form on Node, however its author has laid it out. */
import { afterEach, expect, test } from 'bun:test'
import { builtins } from '../../../src/runtime/builtins.ts'
import { isAppFetch, isBoundToApp } from '../../../src/runtime/forms/app.ts'
import { isRequestListener } from '../../../src/runtime/forms/node.ts'
import { normalised } from '../../../src/runtime/on-node/function-text.ts'
import { takesEvent } from '../../../src/runtime/platforms/lambda.ts'
import { takesSqs } from '../../../src/runtime/platforms/lambda-sources.ts'

const { sourceOf } = builtins
afterEach(() => Object.assign(builtins, { sourceOf }))

/** The names of the checks that accept a function with this text. */
function checksPassedBy(text: string): string[] {
  builtins.sourceOf = () => text
  const isSqs = () => takesSqs(text, {})
  const checks = { isAppFetch, isBoundToApp, isRequestListener, takesEvent, isSqs }
  return Object.entries(checks).flatMap(([name, check]) => (check(() => 1) ? name : []))
}

const asBunPrints = (source: string) =>
  new Bun.Transpiler().transformSync(`f = ${source}`).slice('f = '.length, -';\n'.length)

test.each([
  ['async event => event.Records[0]', ['takesEvent', 'isSqs']],
  ['async ({Records=[]})=>Records', ['isSqs']],
  ['async function(e){const{Records:all}=e\nreturn all}', ['isSqs']],
  ['e => {\n console.log(\n  "got", e,\n )\n // e.other\n return e.Records\n}', ['isSqs']],
  ['e => { if (a) { b() } logger.info(e); return e?.Records }', ['isSqs']],
  ['e => e.Records && e.other', []],
  ['(\n  event,\n  context,\n) => 1', ['takesEvent']],
  ['x => f(event)', []],
  ['x => ({ statusCode : 200 })', ['takesEvent']],
  ['x => x /* statusCode: 200 */', []],
  ['function (a /* request */, res) {}', ['isRequestListener']],
  ['(a, b) => b\n  .end()', ['isRequestListener']],
  ['(a, b) => { /* b.end() */ }', []],
  ['req => app\n  .fetch( req )', ['isAppFetch']],
  ['x => { /* this is plain */ }', []],
  ['x => this.own', ['isBoundToApp']],
])('%j', (source, checks) => {
  expect(checksPassedBy(asBunPrints(source))).toEqual(checks)
  expect(checksPassedBy(normalised(source))).toEqual(checks)
})

test.each([
  [
    'async fetch( request,env ){ return this.#a }',
    'async fetch(request, env){\nreturn this.#a;\n }',
  ],
  ['() => `GET /a/{id}` + "a,b  c"', '() => `GET /a/{id}`+"a,b  c"'],
  ['function () { [native code] }', 'function () { [native code] }'],
])('%j is printed as %j', (source, text) => expect(normalised(source)).toBe(text))
