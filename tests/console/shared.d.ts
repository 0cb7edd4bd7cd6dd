// The console's own types. They are declared here so that its JSDoc comments need not import them, and so that the
// server does not carry them.

/** The parameters of an address. */
type Query = Record<string, string | undefined>;

/** What an element can contain. Falsy values are skipped. */
type Content = import('../../src/console/dom.js').Tag | string | false | null | undefined | Content[];

/** A column of a table. Its cell is a field of the row, or a function of the row. */
type Column<Row> = [
  title: string,
  cell: keyof Row | ((row: Row, index: number) => Content),
  style?: 'number' | 'short' | 'actions',
];

type Attributes = Record<string, string | boolean | undefined | ((event: Event) => unknown)>;

/** A number from the API, where an absent one is zero. */
type Amount = string | number | undefined;

/** What a page shows, and the command that shows the same. */
interface View { command?: string; content: Content }

/** Reads the data for an address. `isFirstLoad` is false for a refresh. */
type Page = (query: Query, isFirstLoad: boolean) => Promise<View>;

/** The values of a form. */
type Fields = Record<string, string>;

/** The confirmation of an action. */
interface Question {
  title: string;
  /** What will happen, and the fields to fill in. */
  content: Content;
  /** The label of the button that confirms. */
  verb: string;
  /** What the user must type first. It marks an action that cannot be undone. */
  mustType?: string;
  /** Returns the command that does the same. */
  command: (fields: Fields) => string;
  /** Acts, and returns what happened. */
  run: (fields: Fields, signal: AbortSignal) => Promise<string>;
}

/** Something that ends with a session, and the page that shows it. */
interface Holding { verb: string; name: string; page: string; token?: string }

/** A row of the page of keys. It is a folder unless it has a `key`. */
interface Entry { path: string; key?: KeyValue; keys: number; hasMore?: boolean }
