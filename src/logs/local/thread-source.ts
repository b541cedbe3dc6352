/** The URL of the search thread's code. `build.ts` replaces this module to embed that code. */
export function searchThreadUrl(): string {
  return new URL('./thread.ts', import.meta.url).href
}
