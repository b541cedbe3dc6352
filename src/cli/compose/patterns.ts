/** Builds a case-insensitive match of a whole name from patterns separated by white space. */
export function anyOf(patterns: string): RegExp {
  return new RegExp(`^(?:${patterns.trim().split(/\s+/).join('|')})$`, 'i')
}
