/** Makes these getters and methods of a prototype act on the object that `holderOf` gives. */
export function redirectMembers<T extends object>(
  prototype: T,
  names: readonly string[],
  holderOf: (receiver: T) => T,
): void {
  for (const name of names) {
    const descriptor = Object.getOwnPropertyDescriptor(prototype, name)
    const kind = descriptor?.get === undefined ? 'value' : 'get'
    if (typeof descriptor?.[kind] !== 'function') continue
    const member = new Proxy(descriptor[kind], {
      apply: (own, receiver, args) => Reflect.apply(own, holderOf(receiver), args),
    })
    Object.defineProperty(prototype, name, { [kind]: member })
  }
}
