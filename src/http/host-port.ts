/** `host:port`, or a host alone for port 80; an IPv6 address is in brackets. */
export function isHostPort(text: string): boolean {
  return (
    /^([\w.-]{1,253}|\[[\da-f:.]+\])(:[1-9]\d*)?$/i.test(text) && URL.canParse(`http://${text}`)
  )
}
