/** The command version that adds `fnd enter --workdir`. An older node would ignore the field. */
export const enterWorkdirSince = 12
