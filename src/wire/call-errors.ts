/** Explains the errors of calls whose messages are Fn's, and name no cause. */

/** The message of `function-died`. */
const diedMessage = 'error receiving function response'

export function explainCallError(message: string): string {
  if (message !== diedMessage) return message
  return `${message}: the function exited or closed the connection`
}
