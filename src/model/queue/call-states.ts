/** The states of a queued call, as the API shows them. */

export const unfinishedStates = ['waiting', 'delayed', 'running'] as const

export const finishedStates = ['done', 'failed', 'cancelled'] as const

/** The states that users see. */
export type ShownState = (typeof unfinishedStates | typeof finishedStates)[number]
