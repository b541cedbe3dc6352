/** The annotations with which a deploy switches a service to the host's Node. */

export const runtimeSetting = 'fnd.io/runtime'

/** Says that a deploy chose the runtime. No project file names it, and pruning must keep it. */
export const needsNodeMarker = 'fnd-deploy/needs-node'

export const onNodeAnnotations = { [runtimeSetting]: 'node', [needsNodeMarker]: true }
