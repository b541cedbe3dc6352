/** Quotes text for the commands that fnd suggests. Pure. */

/** Characters that a terminal would act on, or that change how the command looks. */
const unprintable = /[^\n\P{Cc}]|\p{Bidi_Control}/gu

/** Makes the text one word for a shell. Text that needs no quotes stays as it is. */
export function shellWord(word: string): string {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word
  if (word.search(unprintable) < 0) return `'${word.replaceAll("'", "'\\''")}'`
  const escaped = word
    .replace(/[\\']/g, '\\$&')
    .replace(unprintable, sign => encodeURIComponent(sign).replaceAll('%', '\\x'))
  return `$'${escaped}'`
}
