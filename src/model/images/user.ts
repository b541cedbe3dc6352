/** The `--user` of `fnd enter`: a name or a number, optionally with a group after a colon. */
export const userPattern = String.raw`^\w[\w.$@-]{0,63}(:\w[\w.$@-]{0,63})?$`
