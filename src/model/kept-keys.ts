/** The command version from which an app's Redis can be turned off without deleting its keys. */
export const keptKeysSince = 13
