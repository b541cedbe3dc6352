/** The setting that switches a service or a function to the host's Node. */

export const runtimeSetting = 'fnd.io/runtime'

/**
 * A node of 0.9.0 prunes the runtime of a service that lacks this marker. So a deploy writes it
 * beside its choice of Node until the cluster has command version 13.
 */
export const needsNodeMarker = 'fnd-deploy/needs-node'

type ShownAnnotations = Readonly<Record<string, unknown>> | null | undefined

/** Whether a write leaves the setting at `node`. The values are as the API shows them. */
export function isSetToNode(sent: ShownAnnotations, stored: ShownAnnotations): boolean {
  return (sent?.[runtimeSetting] ?? stored?.[runtimeSetting]) === 'node'
}
