/** The JSON that the webhook gets. Slack and Mattermost show `text`, and Discord `content`. */
import type { Alert, News } from '../model/warnings/webhook.ts'
import type { WireAlert } from '../wire/operations/webhook.ts'
import { discordContentOf, slackTextOf } from './markup.ts'

export interface Sender {
  readonly clusterId: string
  /** The name of the sending node. */
  readonly name: string
}

export interface Message {
  readonly text: string
  /** With these two, Slack neither links what looks like a host name nor formats the text. */
  readonly parse: 'none'
  readonly mrkdwn: false
  readonly content: string
  /** Discord notifies nobody. */
  readonly allowed_mentions: { readonly parse: readonly [] }
  readonly cluster_id: string
  readonly node: string
  readonly began: readonly WireAlert[]
  readonly ended: readonly WireAlert[]
}

export function messageOf(sender: Sender, { began, ended }: News): Message {
  const entries = [
    ...began.map(({ code, message, hint }) => [`Warning (${code}): ${message}`, `Hint: ${hint}`]),
    ...ended.map(({ code, message }) => [`Resolved (${code}): ${message}`]),
  ]
  // A warning that several nodes share has the same lines for each.
  const distinct = new Map(entries.map(lines => [lines.join(), lines]))
  return {
    ...plainMessageOf(sender, [...distinct.values()].flat()),
    began: began.map(wireAlertOf),
    ended: ended.map(wireAlertOf),
  }
}

export function testMessageOf(sender: Sender): Message {
  return plainMessageOf(sender, ['This is a test. Warnings will be sent here.'])
}

function plainMessageOf({ clusterId, name }: Sender, body: readonly string[]): Message {
  const lines = [`fnd on ${name}:`, ...body]
  return {
    text: slackTextOf(lines),
    parse: 'none',
    mrkdwn: false,
    content: discordContentOf(lines),
    allowed_mentions: { parse: [] },
    cluster_id: clusterId,
    node: name,
    began: [],
    ended: [],
  }
}

export function wireAlertOf({ code, subject, message, hint, nodes, sinceMs }: Alert): WireAlert {
  return { code, subject, message, hint, nodes, since: new Date(sinceMs).toISOString() }
}
