/** The cluster's webhook, and the warnings that have been sent to it. */
import * as is from '../../base/shape.ts'

/** A warning as the webhook gets it. */
export const isAlert = is.object({
  /** The identity of the warning, which stays the same while its message changes. */
  key: is.text,
  code: is.text,
  subject: is.optional(is.text),
  message: is.text,
  hint: is.text,
  nodes: is.array(is.count),
  sinceMs: is.number,
  /** How often the warning has come back soon after it ended. */
  repeats: is.count,
})
export type Alert = is.Infer<typeof isAlert>

/** The content of one message. */
export interface News {
  readonly began: readonly Alert[]
  readonly ended: readonly Alert[]
}

/** A message that the receiver has accepted. */
export const isDelivery = is.object({
  /** The `setMs` of the webhook that received the message. */
  setMs: is.integer,
  sentMs: is.integer,
  began: is.array(isAlert),
  ended: is.array(isAlert),
})
export type Delivery = is.Infer<typeof isDelivery>

export interface Webhook {
  /** The encrypted URL. */
  readonly sealed: string
  /** When this URL was first set. */
  readonly setMs: number
  /** When the last message was delivered; 0 if none was. */
  readonly deliveredMs: number
  /** The warnings whose beginning was reported, and whose end was not. */
  readonly reported: readonly Alert[]
}

export const webhookUrlOwner = 'webhook url'

/** Applying a delivery twice changes nothing. A delivery to an earlier URL is ignored. */
export function withDelivery(webhook: Webhook, { setMs, sentMs, began, ended }: Delivery): Webhook {
  if (setMs !== webhook.setMs) return webhook
  const hasEnded = ({ key, sinceMs }: Alert) =>
    ended.some(one => one.key === key && one.sinceMs === sinceMs)
  const kept = webhook.reported.filter(alert => !hasEnded(alert))
  const added = began.filter(alert => !kept.some(({ key }) => key === alert.key))
  return {
    ...webhook,
    deliveredMs: Math.max(webhook.deliveredMs, sentMs),
    reported: [...kept, ...added],
  }
}
