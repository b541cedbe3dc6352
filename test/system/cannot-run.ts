/**
 * This machine lacks something that a check needs, so fnd has not been tried. A test fails with it
 * like with any error, but the release check reports its step as not run. The message's first line
 * is the reason.
 */
export class CannotRunError extends Error {}
