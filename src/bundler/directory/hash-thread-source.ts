/** The URL of the hash thread's code. `build.ts` replaces this module to embed that code. */
export function hashThreadUrl(): string {
  return new URL('./hash-thread.ts', import.meta.url).href
}
