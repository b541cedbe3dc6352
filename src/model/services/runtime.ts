/** The annotations with which a deploy switches a service to the host's Node. */

export const runtimeSetting = 'fnd.io/runtime'

/**
 * Marks a runtime that a deploy chose. No project file names this marker, and pruning must keep it.
 */
export const needsNodeMarker = 'fnd-deploy/needs-node'

export const onNodeAnnotations = { [runtimeSetting]: 'node', [needsNodeMarker]: true }
