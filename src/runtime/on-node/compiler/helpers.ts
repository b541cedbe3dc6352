/** Adapts the helpers in Bun's output, so that the code behaves as it does after `tsc`. Pure. */

/** Each function replaces the helper of its name, and gets the original as its first argument. */
const wrappers = {
  // In a cycle of imports, an export that is not defined yet is undefined, and does not throw.
  __export: `(original, target, getters) {
  const lenient = get => () => {
    try { return get(); } catch (error) { if (!(error instanceof ReferenceError)) throw error; }
  };
  const all = Object.entries(getters).map(([name, get]) => [name, lenient(get)]);
  original(target, Object.fromEntries(all));
}`,
  // After `import * as express from 'express'`, code without `esModuleInterop` calls `express()`.
  __toESM: `(original, exports, ...rest) {
  if (typeof exports !== "function" || exports.__esModule) return original(exports, ...rest);
  return new Proxy(exports, { get: (target, key) => key === "default" ? target : target[key] });
}`,
  // A compiler that sees one file does not know that an imported type is an enum.
  __legacyMetadataTS: `(original, key, value) {
  const typeOf = type => {
    if (typeof type !== "object" || type === null) return type;
    const kinds = new Set(Object.keys(type).filter(isNaN).map(name => typeof type[name]));
    return kinds.size === 1 ? { string: String, number: Number }[[...kinds][0]] ?? Object : Object;
  };
  return original(key, Array.isArray(value) ? value.map(typeOf) : typeOf(value));
}`,
}

/** Every line keeps its number, so a source map still fits. */
export function withTscHelpers(code: string): string {
  return Object.entries(wrappers).reduce((result, [name, wrapper]) => {
    const definition = new RegExp(`^var ${name} = `, 'm')
    if (!definition.test(result)) return result
    const wrapped = `var ${name} = (...args) => ${name}Fnd(${name}Bun, ...args), ${name}Bun = `
    return `${result.replace(definition, wrapped)}\nfunction ${name}Fnd${wrapper}\n`
  }, code)
}
