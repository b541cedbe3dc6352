/**
 * Whether this is the first call with that name in this thread. The runtime, the preload and a
 * bundle's copy of it are separate scripts, and the first of them must win.
 */
export function isFirst(name: 'fixes' | 'preload'): boolean {
  const key = Symbol.for(`fnd.${name}`)
  return !(key in globalThis) && Reflect.defineProperty(globalThis, key, { value: true })
}
