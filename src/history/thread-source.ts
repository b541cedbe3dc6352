/** The URL of the history thread's code. `build.ts` replaces this module to embed that code. */
export function threadUrl(): string {
  return new URL('./thread.ts', import.meta.url).href
}
