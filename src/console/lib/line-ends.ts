/** A text area turns every line end into `\n`. These functions undo that. Pure. */

const lineEnd = /\r\n|\r|\n/g

export function withLineFeeds(text: string): string {
  return text.replace(lineEnd, '\n')
}

/** Each line gets the end that it had in the original, and a new line the most common one. */
export function restoreLineEnds(original: string, edited: string): string {
  if (!original.includes('\r')) return edited
  const ends: string[] = original.match(lineEnd) ?? []
  const lines = edited.split('\n')
  const last = lines.pop()
  if (lines.length === ends.length) return lines.map((line, at) => line + ends[at]).join('') + last
  const before = original.split(lineEnd)
  const endsByLine = Map.groupBy(ends, (_, at) => before[at])
  const kinds = [...Map.groupBy(ends, end => end).values()].sort((a, b) => b.length - a.length)
  const usual = kinds[0]?.[0]
  return lines.map(line => line + (endsByLine.get(line)?.shift() ?? usual)).join('') + last
}
