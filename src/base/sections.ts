/** Tables of definitions that are divided into the sections of their reference page. */

/** The names of the rows of all sections. */
export type RowName<Sections> = { [Key in keyof Sections]: keyof Sections[Key] }[keyof Sections]

export function joinSections<Name extends string, Row>(
  sections: Readonly<Record<string, Partial<Record<Name, Row>>>>,
): Readonly<Record<Name, Row>> {
  return Object.assign({}, ...Object.values(sections))
}
