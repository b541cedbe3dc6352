/** Extracts the string and template literals of compiled code, with escapes decoded. */
import { type Token, tokenizer, tokTypes } from 'acorn'

/** A string has one part; a template has one more part than substitutions. */
type Literal = string[]

/** Returns the literals in groups; those of one group are separated only by commas. */
export function literalsIn(code: string): readonly (readonly Literal[])[] {
  const groups: Literal[][] = []
  /** Unclosed templates; a substitution may contain another template. */
  const open: { readonly parts: Literal; readonly group: Literal[] }[] = []
  let last: Literal[] | undefined
  let isInText = false
  const begin = (parts: Literal) => {
    const group = last ?? []
    if (last === undefined) groups.push(group)
    group.push(parts)
    return group
  }
  for (const { type, value } of tokensOf(code)) {
    if (type === tokTypes.string) last = begin([value])
    else if (type === tokTypes.backQuote && isInText) last = open.pop()?.group
    else if (type === tokTypes.backQuote) {
      const parts: Literal = []
      open.push({ parts, group: begin(parts) })
    } else if (type !== tokTypes.comma) last = undefined
    isInText = type === tokTypes.template || type === tokTypes.invalidTemplate
    if (isInText) open.at(-1)?.parts.push(value)
  }
  return groups
}

function* tokensOf(code: string): Generator<Token & { value: string }> {
  try {
    yield* tokenizer(code, { ecmaVersion: 'latest' }) as Iterable<Token & { value: string }>
  } catch (cause) {
    // Bun has already parsed this code. Literals after syntax that only Bun knows are missed.
    if (!(cause instanceof SyntaxError)) throw cause
  }
}
