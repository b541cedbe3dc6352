/** The usual ports of servers whose publication deserves a warning. */

export const databasePorts: readonly number[] = [
  1433, 1521, 2181, 2379, 3306, 5432, 5984, 6379, 6432, 7687, 9042, 9200, 9300, 11_211, 26_257,
  27_017, 33_060,
]

/** SMTP and its ports for submission. */
export const mailPorts: readonly number[] = [25, 465, 587]
