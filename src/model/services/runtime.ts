/** The annotations that switch a service or a function to the host's Node. */

export const runtimeSetting = 'fnd.io/runtime'

/**
 * Marks a runtime that a deploy chose. No project file names this marker, and pruning must keep it.
 */
export const needsNodeMarker = 'fnd-deploy/needs-node'

export const onNodeAnnotations = { [runtimeSetting]: 'node', [needsNodeMarker]: true }

/** The stored annotations of a patch that resets the setting. */
export const runtimeRemoval = { [runtimeSetting]: '""' }

type ShownAnnotations = Readonly<Record<string, unknown>> | null | undefined

/** Whether a write leaves the setting at `node`. The values are as the API shows them. */
export function isSetToNode(sent: ShownAnnotations, stored: ShownAnnotations): boolean {
  return (sent?.[runtimeSetting] ?? stored?.[runtimeSetting]) === 'node'
}
