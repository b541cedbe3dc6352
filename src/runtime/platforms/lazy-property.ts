/** Defines a property whose value is made on first access. Code may replace it. */
export function defineLazily(object: object, name: string, make: () => unknown): void {
  const set = (value: unknown) => {
    Object.defineProperty(object, name, { value, writable: true })
    return value
  }
  Object.defineProperty(object, name, { configurable: true, get: () => set(make()), set })
}
