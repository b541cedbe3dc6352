/** The JSON that the webhook gets. Slack and Mattermost show `text`, and ignore the rest. */
import type { Alert, News } from '../model/webhook.ts'
import type { WireAlert } from '../wire/webhook.ts'

export interface Sender {
  readonly clusterId: string
  /** The name of the sending node. */
  readonly name: string
}

export interface Message {
  readonly text: string
  readonly cluster_id: string
  readonly node: string
  readonly began: readonly WireAlert[]
  readonly ended: readonly WireAlert[]
}

export function messageOf({ clusterId, name }: Sender, { began, ended }: News): Message {
  // A warning that several nodes share has the same line for each.
  const lines = new Set([
    ...began.map(({ code, message, hint }) => `Warning (${code}): ${message}\nHint: ${hint}`),
    ...ended.map(({ code, message }) => `Resolved (${code}): ${message}`),
  ])
  return {
    text: escapeMarkup([`fnd on ${name}:`, ...lines].join('\n')),
    cluster_id: clusterId,
    node: name,
    began: began.map(wireAlertOf),
    ended: ended.map(wireAlertOf),
  }
}

export function testMessageOf(sender: Sender): Message {
  const empty = messageOf(sender, { began: [], ended: [] })
  return { ...empty, text: `${empty.text}\nThis is a test. Warnings will be sent here.` }
}

export function wireAlertOf({ code, subject, message, hint, nodes, sinceMs }: Alert): WireAlert {
  return { code, subject, message, hint, nodes, since: new Date(sinceMs).toISOString() }
}

/**
 * An app can choose a part of a warning, such as a file name. Slack takes text in angle brackets
 * for a link or a mention. Mattermost needs no brackets, so a space of no width breaks its forms.
 */
function escapeMarkup(text: string): string {
  return text
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replace(/\B@(?=\w)|\](?=\()/g, '$&\u200b')
}
