/** Messages that outlive the dialog or the view that they come from. */
import { signal } from '@preact/signals'
import type { ComponentChildren } from 'preact'

export interface Toast {
  readonly content: ComponentChildren
  /** It stays until it is removed. */
  readonly stays: boolean
}

const shownMs = 6000

export const toasts = signal<readonly Toast[]>([])

export function removeToast(toast: Toast): void {
  toasts.value = toasts.value.filter(one => one !== toast)
}

/** Replaces the previous message that does not stay. */
export function showToast(content: ComponentChildren, { stays = false } = {}): Toast {
  const toast = { content, stays }
  toasts.value = [...toasts.value.filter(one => one.stays), toast]
  if (!stays) setTimeout(() => removeToast(toast), shownMs)
  return toast
}
