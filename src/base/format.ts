/** Counts, names and errors as the server, the CLI and the console show them. Pure. */

/** `1 call`, `2 calls`. `numberText` may group the digits. */
export function countOf(count: number, word: string, numberText = String(count)): string {
  return `${numberText} ${word}${count === 1 ? '' : 's'}`
}

/** Shortens the hash of a bundle, in a form that `fnd fns update --image` accepts. */
export function shortImageReference(image: string): string {
  return image.replace(/^(bundle:sha256-[0-9a-f]{12})[0-9a-f]+$/, '$1')
}

/** Shows a bundle as the start of its hash alone. */
export function shortImage(image: string): string {
  return image.replace(/^bundle:sha256-(.{12}).*/, '$1')
}

/** What an audit record is about, as `app/object`. Empty if it concerns the whole cluster. */
export function auditTarget({
  app,
  object,
}: Readonly<Record<'app' | 'object', string | null>>): string {
  return [app, object?.replace(/^sha256-(.{12}).*/, '$1')].filter(Boolean).join('/')
}

/** The message of `function-died` is Fn's, and names no cause. */
export function explainCallError(message: string): string {
  if (message !== 'error receiving function response') return message
  return `${message}: the process exited or closed the connection`
}
