/** The state of the browser's page: theme, time, visibility and text selection. */
import { effect, signal } from '@preact/signals'

const prefersDark = matchMedia('(prefers-color-scheme: dark)')
const currentTheme = () =>
  localStorage.getItem('fnd-theme') ?? (prefersDark.matches ? 'dark' : 'light')

export const theme = signal(currentTheme())
export const nowMs = signal(Date.now())
export const isVisible = signal(!document.hidden)
/** Updates wait while this is true, so that the text stays where it is. */
export const isSelecting = signal(false)

/** Choosing the system's theme follows the system again. */
export function toggleTheme(): void {
  const next = theme.value === 'dark' ? 'light' : 'dark'
  if ((next === 'dark') === prefersDark.matches) localStorage.removeItem('fnd-theme')
  else localStorage.setItem('fnd-theme', next)
  theme.value = next
}

export function watchPage(): void {
  effect(() => {
    document.documentElement.dataset.theme = theme.value
  })
  prefersDark.addEventListener('change', () => {
    theme.value = currentTheme()
  })
  document.addEventListener('visibilitychange', () => {
    isVisible.value = !document.hidden
  })
  const readSelection = () => {
    const selection = getSelection()
    const isInView = document.querySelector('main')?.contains(selection?.anchorNode ?? null)
    isSelecting.value = selection?.isCollapsed === false && isInView === true
  }
  document.addEventListener('selectionchange', readSelection)
  setInterval(() => {
    // Removing the selected text ends a selection without an event.
    readSelection()
    if (isVisible.value && !isSelecting.value) nowMs.value = Date.now()
  }, 1000)
}
