// The fragment of the URL holds what the page shows, so that every view has a link.

/** @type {() => Route} */
export const currentRoute = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

/** @param {Route} route */
export function href(route) {
  const given = Object.entries(route).filter(([, value]) => value);
  return `#${new URLSearchParams(given)}`.replaceAll("%2F", "/").replaceAll("%40", "@");
}
