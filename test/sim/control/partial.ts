type Parts<T> = T extends (...args: infer Args) => infer Result
  ? (...args: Args) => Parts<Result>
  : T extends Promise<infer Value>
    ? Promise<Parts<Value>>
    : T | { [Key in keyof T]?: Parts<T[Key]> }

/** A large dependency with only the members that the simulated code uses. Those are checked. */
export function partOf<T>(parts: NoInfer<Parts<T>>): T {
  return parts as T
}
