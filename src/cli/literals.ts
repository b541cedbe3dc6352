/** The strings and templates of compiled code, with their escapes read. */
import { type Token, tokenizer, tokTypes } from 'acorn'

/** A string has one part, a template one more than it has gaps. */
type Literal = string[]

/** In groups of those that follow each other with only a comma between. */
export function literalsIn(code: string): readonly (readonly Literal[])[] {
  const groups: Literal[][] = []
  /** Templates that have begun; the gap of one may hold the next. */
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
    // Bun has read this code. Syntax that only it knows hides the texts behind it.
    if (!(cause instanceof SyntaxError)) throw cause
  }
}
