// The contract between main.js and the pages.

/**
 * @typedef {object} Context
 * @property {import('./text.js').Data[]} params the segments that match * in the page's route
 * @property {Record<string, string>} query
 * @property {import('./api.js').Schemas['Session']} session
 * @property {object} visit is the same object until the URL changes. A page uses it as a WeakMap
 *   key for what it keeps between refreshes.
 */

/**
 * @typedef {object} View
 * @property {import('./text.js').Data} title
 * @property {[label: import('./text.js').Data, href: string][]} [parents]
 * @property {import('./dom.js').Child} [badges] are shown beside the title
 * @property {import('./dom.js').Child} [summary] is shown below the title
 * @property {import('./dom.js').Child} [actions]
 * @property {import('./dom.js').Child} body
 * @property {number} refreshMs is never only if the content cannot become outdated
 * @property {boolean} [isSearch] reads many records, so a slow one is repeated less often
 */

/**
 * A page fetches its data and describes its content. It is called again for each refresh.
 * @typedef {(context: Context) => Promise<View>} Page
 */

/** The refresh intervals of live figures, and of lists that take more work for the server. */
export const live = 2000;
export const relaxed = 5000;
export const never = Infinity;
