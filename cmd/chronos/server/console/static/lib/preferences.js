// Keeps the reader's theme and time zone in the browser.

/** @typedef {'theme' | 'zone'} Name */

/** @type {Map<Name, string>} */
const chosen = new Map();

/** @param {Name} name */
export function preference(name) {
  if (!chosen.has(name)) {
    try {
      chosen.set(name, localStorage.getItem(`chronos.${name}`) ?? '');
    } catch {
      chosen.set(name, ''); // The browser has turned storage off.
    }
  }
  return chosen.get(name) ?? '';
}

/**
 * @param {Name} name
 * @param {string} value is empty for the browser's default
 */
export function setPreference(name, value) {
  chosen.set(name, value);
  try {
    localStorage.setItem(`chronos.${name}`, value);
  } catch {
    // Without storage, the choice lasts until the page is reloaded.
  }
}
