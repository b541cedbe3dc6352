/**
 * The names for which Bun 1.5 loads a module of its own, even if such a package is installed. Bun's
 * source lists them in `HardcodedModule.rs`.
 */
export const substitutes: ReadonlySet<string> = new Set([
  '@vercel/fetch',
  'abort-controller',
  'abort-controller/polyfill',
  'ffi',
  'isomorphic-fetch',
  'next/dist/compiled/node-fetch',
  'next/dist/compiled/undici',
  'next/dist/compiled/ws',
  'node-fetch',
  'undici',
  'utf-8-validate',
  'ws',
  'ws/lib/websocket',
])
