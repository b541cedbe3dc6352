/** Functions in the forms that people write for Node, each with a request and its response. */
import {
  createCa,
  issueNodeCertificate,
  makeKeyPair,
} from '../../../src/cluster/join/certificates.ts'
import type { Files } from '../../e2e/project.ts'
import { wasmPackFiles } from '../../runtime/on-node/programs.ts'

export interface Form {
  /** The first file is deployed. */
  readonly files: Files
  /** The embedded runtime does not compile as `tsc` does. */
  readonly isOnlyForNode?: true
  readonly path?: string
  readonly init?: RequestInit
  readonly status?: number
  readonly text: string | RegExp
  /** Cookies are joined with a line break. */
  readonly headers?: Readonly<Record<string, string | null>>
}

const postJson = (body: unknown, headers = {}) => ({
  method: 'POST',
  headers: { 'content-type': 'application/json', ...headers },
  body: JSON.stringify(body),
})

const handlers: Record<string, Form> = {
  'a plain function': {
    files: {
      'main.mjs': `export default (input, ctx) => {
        ctx.setStatus(201)
        ctx.setHeader('set-cookie', ['a=1', 'b=2'])
        return { twice: input.n * 2, method: ctx.http.method }
      }`,
    },
    init: postJson({ n: 21 }),
    status: 201,
    text: '{"twice":42,"method":"POST"}',
    headers: {
      'content-type': 'application/json',
      'content-length': '28',
      'set-cookie': 'a=1\nb=2',
    },
  },
  'a plain function in CommonJS, which returns a generator': {
    files: { 'main.js': `module.exports = async function* () { yield 'a'; yield { b: 1 } }` },
    text: 'a{"b":1}\n',
  },
  'a redirect with a header of the context': {
    files: {
      'main.mjs': `export default (_, ctx) => {
        ctx.setHeader('x-own', 'yes')
        return Response.redirect('https://shop.test/in', 303)
      }`,
    },
    status: 303,
    text: '',
    headers: { location: 'https://shop.test/in', 'x-own': 'yes' },
  },
  'an app whose response claims a length and trailers that it does not have': {
    files: {
      'main.mjs': `const headers = { 'content-length': '99', trailer: 'x-sum' }
        export default { port: 3000, fetch: () => new Response('short', { headers }) }`,
    },
    text: 'short',
    headers: { 'content-length': '5' },
  },
  'a function that throws': {
    files: { 'main.mjs': `export default () => { throw new RangeError('too far') }` },
    status: 502,
    text: /./,
  },
  'a fetch handler that streams a large body back': {
    files: { 'main.mjs': `export default { fetch: request => new Response(request.body) }` },
    init: { method: 'PUT', body: 'abcdefgh'.repeat(300_000) },
    text: 'abcdefgh'.repeat(300_000),
  },
  'a fetch handler that ignores a large body': {
    files: { 'main.mjs': `export default { fetch: () => new Response('no', { status: 413 }) }` },
    init: { method: 'PUT', body: 'x'.repeat(500_000) },
    status: 413,
    text: 'no',
  },
  'a fetch handler that reads a form': {
    files: {
      'main.mjs': `export default { async fetch(request, env) {
        return new Response((await request.formData()).get('a') + env.FN_APP_NAME)
      } }`,
    },
    init: { method: 'POST', body: new URLSearchParams({ a: 'é' }) },
    text: 'édefault',
  },
  'a fetch handler that passes on a compressed response': {
    files: {
      'main.mjs': `import { createServer } from 'node:http'
        import { gzipSync } from 'node:zlib'
        const origin = createServer((_, response) => response
          .writeHead(202, { 'content-encoding': 'gzip', 'set-cookie': ['a=1', 'b=2'] })
          .end(gzipSync('from the origin'))).listen(0)
        export default { fetch: () => fetch('http://localhost:' + origin.address().port) }`,
    },
    status: 202,
    text: 'from the origin',
    headers: { 'set-cookie': 'a=1\nb=2' },
  },
  'a fetch handler that copies compressed responses': {
    files: {
      'main.mjs': `import { createServer } from 'node:http'
        import { brotliCompressSync } from 'node:zlib'
        const packed = brotliCompressSync('from the origin '.repeat(50))
        const headers = { 'content-encoding': 'br', 'content-length': packed.length, a: 'b' }
        const origin = createServer((_, res) => res.writeHead(200, headers).end(packed)).listen(0)
        export default { async fetch() {
          const fetched = (await fetch('http://localhost:' + origin.address().port)).clone()
          const copy = new Response(fetched.body, fetched)
          return new Response(await copy.text(), { headers: copy.headers })
        } }`,
    },
    text: 'from the origin '.repeat(50),
    headers: { a: 'b' },
  },
  "a fetch handler that returns undici's response": {
    files: {
      'main.mjs': `import { Response } from 'undici'
        export default {
          fetch: () => new Response('foreign', { status: 201, headers: { a: 'b' } }),
        }`,
    },
    status: 201,
    text: 'foreign',
    headers: { a: 'b' },
  },
  'a route handler with cookies and a relative redirect': {
    files: {
      '+server.ts': `export function GET({ cookies, redirect }: any) {
        cookies.set('seen', cookies.get('name') + ' twice', { maxAge: 60 })
        return redirect('/next', 307)
      }`,
    },
    init: { headers: { cookie: 'name=Ada%20L' } },
    status: 307,
    text: '',
    headers: {
      location: '/next',
      'set-cookie': 'seen=Ada%20L%20twice; Path=/; Max-Age=60; HttpOnly; SameSite=Lax',
    },
  },
  'a Lambda handler with a callback': {
    files: {
      'main.js': `exports.handler = (event, context, callback) => setTimeout(() => callback(null, {
        statusCode: 202, body: event.rawPath + event.body, cookies: ['a=1'] }), 5)`,
    },
    path: '/items',
    init: postJson([1]),
    status: 202,
    text: '/items[1]',
    headers: { 'set-cookie': 'a=1' },
  },
  'a Lambda handler that streams': {
    files: {
      'main.mjs': `export const handler = awslambda.streamifyResponse(async (event, out) => {
        out.write('fi')
        setTimeout(() => out.end('ne'), 20)
      })`,
    },
    path: '/below',
    text: 'fine',
  },
  "a handler with Vercel's helpers": {
    files: {
      'main.ts': `export default function handler(req: any, res: any) {
        res.cookie('b', 'x y').status(202).json([req.body, req.query, req.cookies, req.ip])
      }`,
    },
    path: '?a=1&a=2',
    init: postJson({ n: 1 }, { cookie: 'c=3' }),
    status: 202,
    text: /^\[\{"n":1\},\{"a":\["1","2"\]\},\{"c":"3"\},"(?:127\.0\.0\.1|::1)"\]$/,
    headers: { 'set-cookie': 'b=x%20y; Path=/; SameSite=Lax' },
  },
  'a Google function that sends a file': {
    files: {
      'main.js': `exports.page = (req, res) => res.sendFile('page.html', { root: __dirname })`,
      'page.html': '<p>page',
    },
    text: '<p>page',
    headers: { 'content-type': 'text/html;charset=utf-8' },
  },
  'a handler that rejects': {
    files: { 'main.js': `module.exports = async (req, res) => { throw new Error('no') }` },
    status: 502,
    text: /./,
  },
  "Fn's FDK": {
    files: { 'func.js': `require('@fnproject/fdk').handle(input => ({ got: input }))` },
    init: postJson({ a: 1 }),
    text: '{"got":{"a":1}}',
  },
}

const { publicKey, privateKey } = makeKeyPair()
const owner = { clusterId: 'shop', nodeId: 1, publicKey, nowMs: Date.now(), lifetimeMs: 1e9 }
const cert = await issueNodeCertificate(await createCa('shop', Date.now()), owner)
const tls = JSON.stringify({ cert, key: privateKey })
const fine = (file: string, code: string, path = '/below'): Form => ({
  files: { [file]: code },
  path,
  text: 'fine',
})

const servers: Record<string, Form> = {
  'Express behind require.main': fine(
    'main.js',
    `const app = require('express')().get('/below', (_, res) => res.send('fine'))
    if (require.main === module) app.listen(3000)`,
  ),
  "a server whose events need the code's AsyncLocalStorage": {
    files: {
      'main.js': `const store = new (require('node:async_hooks').AsyncLocalStorage)()
        require('node:http').createServer((req, res) => store.run('order 17', () => {
          req.on('own', () => res.end(store.getStore()))
          setTimeout(() => req.emit('own'))
          res.on('finish', () => store.getStore() ?? process.exit(1))
        })).listen(3000)`,
    },
    text: 'order 17',
  },
  'Express in a TypeScript ES module': {
    files: {
      'main.ts': `import express from 'express'
        export default express().get('/', (_, res) => res.send('fine' as string))`,
      'package.json': '{"type":"module"}',
    },
    text: 'fine',
  },
  'an exported Koa app': fine(
    'main.mjs',
    `import Koa from 'koa'
    export default new Koa().use(ctx => { ctx.body = 'fine' })`,
  ),
  'Fastify on localhost': fine(
    'main.ts',
    `import Fastify from 'fastify'
    await Fastify().get('/below', async () => 'fine').listen({ port: 3000 })`,
  ),
  'an exported Hono app': fine(
    'main.ts',
    `import { Hono } from 'hono'
    export default new Hono().get('/below', c => c.text('fine'))`,
  ),
  "Hono's server for Node": fine(
    'main.mjs',
    `import { serve } from '@hono/node-server'
    serve({ port: 3000, fetch: () => new Response('fine') })`,
  ),
  h3: fine(
    'main.ts',
    `import { H3 } from 'h3'
    export default new H3().get('/below', () => 'fine')`,
  ),
  Yoga: {
    ...fine(
      'main.ts',
      `import { createSchema, createYoga } from 'graphql-yoga'
      const resolvers = { Query: { a: () => 1 } }
      const schema = createSchema({ typeDefs: 'type Query { a: Int }', resolvers })
      export default createYoga({ schema })`,
      '/graphql?query={a}',
    ),
    text: '{"data":{"a":1}}',
  },
  tRPC: {
    ...fine(
      'main.ts',
      `import { initTRPC } from '@trpc/server'
      const t = initTRPC.create()
      export default t.router({ below: t.procedure.query(() => 'fine') })`,
    ),
    text: '{"result":{"data":"fine"}}',
  },
  'an HTTPS server that listens': fine(
    'main.js',
    `require('https').createServer(${tls}, (_, res) => res.end('fine')).listen(443)`,
  ),
  'an exported HTTPS server': fine(
    'main.js',
    `module.exports = require('https').createServer(${tls}, (_, res) => res.end('fine'))`,
  ),
  'a server in workers of node:cluster': fine(
    'main.js',
    `const cluster = require('node:cluster')
    if (cluster.isPrimary) cluster.fork()
    else require('http').createServer((_, res) => res.end('fine')).listen(3000)`,
  ),
  'a server that fetches from its second server': fine(
    'main.mjs',
    `import { createServer } from 'node:http'
    createServer((_, res) => res.end('fine')).listen(4999)
    createServer(async (_, res) => res.end(await (await fetch('http://localhost:4999/')).text()))
      .listen(process.env.PORT)`,
  ),
}

const compiled: Record<string, Form> = {
  'TypeScript with paths, enums, decorators and JSON': {
    files: {
      'src/main.ts': `import { Greeter } from '@/greeter'
        import { Mood } from './lib/index.js'
        import settings, { name } from '../settings.json'
        export default () => [new Greeter().greet(name), Mood.Glad, settings.name].join()`,
      'src/greeter.ts': `const loud = (_: object, __: string, { value }: PropertyDescriptor) =>
          ({ value: (text: string) => value(text).toUpperCase() })
        export class Greeter { @loud greet(text: string) { return text } }`,
      'src/lib/index.ts': `export enum Mood { Glad = 7 }`,
      'settings.json': '{"name":"ada"}',
      'tsconfig.json': JSON.stringify({
        compilerOptions: { experimentalDecorators: true, paths: { '@/*': ['./src/*'] } },
      }),
    },
    text: 'ADA,7,ada',
  },
  'TypeScript that was written to be compiled to CommonJS': {
    files: {
      'main.ts': `import { readFileSync } from 'fs'
        import { computed } from 'old'
        import wrapped from 'wrapped'
        import part from 'old/part'
        const other = require('./other')
        const note = readFileSync(__dirname + '/note.txt', 'utf8')
        const body = [computed, wrapped, part, other.word, note].join()
        export const handler = async (event: object) => ({ statusCode: 200, body })`,
      'other.ts': `export const word: string = 'other'`,
      'note.txt': 'note',
      'node_modules/old/index.js': `module.exports = Object.fromEntries([['computed', 'old']])`,
      'node_modules/old/part.js': `module.exports = 'part'`,
      'node_modules/wrapped/index.js': `exports.__esModule = true; exports.default = 'wrapped'`,
    },
    text: 'old,wrapped,part,other,note',
  },
  'TypeScript that is both imported and required': {
    files: {
      'main.ts': `import { seen } from './seen'
        require('./plugin')
        export default async () => [seen, (await import('./plugin')).name].join()`,
      'plugin.ts': `import { seen } from './seen'
        seen.push('registered')
        export const name = 'plugin'`,
      'seen.ts': 'export const seen: string[] = []',
    },
    text: 'registered,plugin',
  },
  'TypeScript in ES modules, which imports from CommonJS': {
    files: {
      'main.ts': `import { computed } from 'old'
        import wrapped from 'wrapped'
        import { name } from './settings.json'
        import { isMain } from './tool'
        const words = await Promise.all([computed, wrapped, name, isMain])
        export default () => words.join()`,
      'tool.ts': 'export const isMain = import.meta.main',
      'settings.json': '{"name":"ada"}',
      'node_modules/old/index.js': `module.exports = Object.fromEntries([['computed', 'old']])`,
      'node_modules/wrapped/index.js': `exports.__esModule = true; exports.default = 'wrapped'`,
    },
    text: 'old,wrapped,ada,false',
  },
  'TypeScript that relies on tsc for cycles, types and star imports': {
    isOnlyForNode: true,
    files: {
      'main.ts': `import { seen } from './metadata'
        import * as express from 'express'
        import './order'
        export { Shape, Role } from './types'
        export default express().get('/', (_, res) => res.send(seen.join()))`,
      'metadata.ts': `export const seen: string[] = []
        export const field = (..._: unknown[]) => {}
        Object.assign(Reflect, { metadata: (_: string, type: Function) => () => {
          seen.push(type.name)
        } })`,
      'order.ts': `import { field } from './metadata'
        import { Level, Role } from './types'
        import { User } from './user'
        export class Order { @field user: User; @field role: Role; @field level: Level }`,
      'user.ts': `import { field } from './metadata'
        import { Order } from './order'
        export class User { @field order: Order }`,
      'types.ts': `export interface Shape {}
        export enum Role { Admin = 'admin' }
        export enum Level { Low, High }`,
      'tsconfig.json': JSON.stringify({
        compilerOptions: { experimentalDecorators: true, emitDecoratorMetadata: true },
      }),
    },
    text: 'Object,User,String,Number',
  },
  'TypeScript in CommonJS, as the main module': {
    files: {
      'main.ts': `const { word }: { word: string } = require('./word')
        const server = require('http').createServer((_: unknown, res: any) => res.end(word))
        if (require.main === module) server.listen(3000)`,
      'word.ts': `module.exports = { word: 'fine' as string }`,
    },
    text: 'fine',
  },
  'TypeScript in which only the entry is the main module': {
    files: {
      'main.ts': `import { createServer } from 'node:http'
        import { isMain } from './tool'
        const server = createServer((_, res) => res.end(String(isMain)))
        if (require.main === module) server.listen(3000)`,
      'tool.ts': 'export const isMain = import.meta.main',
    },
    text: 'false',
  },
  'JavaScript for a bundler': {
    files: {
      'route.js': `import { word } from '@/lib/word'
        export const GET = () => new Response(word)`,
      'lib/word.js': `export { word } from './inner'`,
      'lib/inner/index.js': `export const word = 'fine'`,
      'package.json': '{}',
      'jsconfig.json': '{"compilerOptions":{"paths":{"@/*":["./*"]}}}',
    },
    text: 'fine',
  },
  "wasm-pack's default output": {
    files: {
      'main.mjs': `import { twice } from './pkg/maths.js'\nexport default () => [twice(21)]`,
      ...wasmPackFiles,
    },
    text: '[42]',
  },
  JSX: {
    files: {
      'main.tsx': `import { Hono } from 'hono'
        export default new Hono().get('/', c => c.html(<b>{'<'}</b>))`,
      'tsconfig.json': '{"compilerOptions":{"jsx":"react-jsx","jsxImportSource":"hono/jsx"}}',
    },
    text: '<b>&lt;</b>',
  },
  'TypeScript that is loaded by a computed name, in a thread and in a child': {
    files: {
      'main.ts': `import { fork } from 'node:child_process'
        import { once } from 'node:events'
        import { Worker } from 'node:worker_threads'
        export default async (name: string) => [
          (await import('./commands/' + name)).default,
          await once(new Worker(new URL('./thread.ts', import.meta.url)), 'message'),
          (await once(fork(new URL('./child.ts', import.meta.url).pathname), 'message'))[0],
        ].join()`,
      'commands/ping.ts': `export default 'pong' as string`,
      'thread.ts': `import { parentPort } from 'node:worker_threads'
        import word from './commands/ping'
        parentPort!.postMessage(word + ' in a thread')`,
      'child.ts': `import word from './commands/ping'
        process.send!(word + ' in a child', () => process.exit())`,
    },
    init: { method: 'POST', body: 'ping' },
    text: 'pong,pong in a thread,pong in a child',
  },
}

export const forms = { ...handlers, ...servers, ...compiled }
