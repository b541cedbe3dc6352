/** Matches a whole name by any of the patterns, between which is white space. */
export function anyOf(patterns: string): RegExp {
  return new RegExp(`^(?:${patterns.trim().split(/\s+/).join('|')})$`, 'i')
}
