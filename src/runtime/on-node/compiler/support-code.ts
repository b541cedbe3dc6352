/** The functions that linked code calls. A module gets a copy of those that it uses. */

const functions = {
  // In a cycle of imports, an export that is not defined yet is undefined, as after `tsc`.
  __fndExport: `(exports, name, get) {
  Object.defineProperty(exports, name, {
    enumerable: true,
    configurable: true,
    get() {
      try { return get(); } catch (error) { if (!(error instanceof ReferenceError)) throw error; }
    },
    set(value) { get = () => value; },
  });
}`,
  __fndExportAll: `(exports, from) {
  for (const name of Object.keys(from)) {
    if (name === "default" || Object.hasOwn(exports, name)) continue;
    Object.defineProperty(exports, name, { enumerable: true, get: () => from[name] });
  }
}`,
  __fndNameDefault: `(value) { Object.defineProperty(value, "name", { value: "default" }); }`,
  // Code without `esModuleInterop` calls `express()` after `import * as express from 'express'`.
  __fndNamespace: `(all, unwrapsDefault) {
  if (unwrapsDefault && all?.__esModule && "default" in all) return all;
  if (typeof all === "function")
    return new Proxy(all, { get: (target, key) => key === "default" ? target : target[key] });
  const isModule = all?.__esModule || all?.[Symbol.toStringTag] === "Module";
  const source = Object(all);
  const namespace = Object.create(source);
  for (const name of Object.keys(source)) {
    const get = () => source[name];
    Object.defineProperty(namespace, name, { enumerable: true, configurable: true, get });
  }
  return Object.defineProperty(namespace, "default", { enumerable: !isModule, value: all });
}`,
  __fndDefault: `(all, unwrapsDefault) {
  return unwrapsDefault && all?.__esModule && "default" in all ? all : { default: all };
}`,
  // Node finds only those exports of CommonJS that it can see without running the code.
  __fndInterop: `(namespace, unwrapsDefault) {
  const all = globalThis.Object(namespace.default);
  const isWrapped = unwrapsDefault && all.__esModule && "default" in all;
  return globalThis.Object.create(all, {
    ...globalThis.Object.getOwnPropertyDescriptors(namespace),
    ...globalThis.Object.getOwnPropertyDescriptors(all),
    default: { value: isWrapped ? all.default : namespace.default, enumerable: true },
  });
}`,
  // A compiler that sees one file does not know that an imported type is an enum.
  __fndDesignType: `(type) {
  const { Array, Object, Set, String, Number } = globalThis;
  if (Array.isArray(type)) return type.map(__fndDesignType);
  if (typeof type !== "object" || type === null) return type;
  const kinds = new Set(Object.keys(type).filter(isNaN).map(name => typeof type[name]));
  return kinds.size === 1 ? { string: String, number: Number }[[...kinds][0]] ?? Object : Object;
}`,
}

/** The declarations of the functions that these pieces of code name. */
export function supportCodeFor(pieces: readonly string[]): string[] {
  const used = new Set(pieces.join().match(/\b__fnd\w+/g))
  return Object.entries(functions)
    .filter(([name]) => used.has(name))
    .map(([name, rest]) => `function ${name}${rest}`)
}
