// A table that is sorted and paged by links. Only the rows of one page become elements.

import { h } from "./dom.js";
import { count } from "./format.js";
import { link } from "./widgets.js";

const COLLATOR = new Intl.Collator("en", { numeric: true });

/**
 * @template Row
 * @param {object} table
 * @param {Row[]} table.rows
 * @param {Column<Row>[]} table.columns
 * @param {(row: Row) => string} table.key Identifies a row over updates.
 * @param {Route} table.route Its `sort` is the title of a column, after a minus for the reverse order.
 * @param {number} [table.pageSize]
 * @param {number} [table.total] The number of all rows, if the node has sorted them and sent only this page.
 */
export function table({ rows, columns, key, route, pageSize = 100, total }) {
  const isReversed = route.sort?.startsWith("-") ?? false;
  const sorting = columns.find(({ title }) => title === route.sort?.replace(/^-/, "")) ?? columns[0];
  const sorted = rows.map((row) => ({ row, value: sorting.order?.(row) ?? 0 }));
  if (!total) sorted.sort((a, b) => compare(a.value, b.value) * (isReversed ? -1 : 1));
  const direction = (typeof sorted[0]?.value === "string") === isReversed ? "descending" : "ascending";

  const length = total ?? rows.length;
  const pages = Math.ceil(length / pageSize);
  const page = Math.max(1, Math.min(pages, Math.trunc(Number(route.page)) || 1));
  const first = (page - 1) * pageSize;
  const shown = total ? sorted : sorted.slice(first, first + pageSize);

  const head = columns.map((column) => {
    const sort = column === sorting && !isReversed ? `-${column.title}` : column.title;
    const title = column.order ? link({ ...route, sort, page: "" }, column.title) : column.title;
    return h("th", { scope: "col", class: column.class, "aria-sort": column === sorting && direction }, title);
  });
  const body = shown.map(({ row }) =>
    h("tr", { "data-key": key(row) }, ...columns.map((column) => h("td", { class: column.class }, column.cell(row)))),
  );
  const pager = h(
    "footer",
    {},
    `${count(first + 1)}–${count(first + shown.length)} of ${count(length)}`,
    page > 1 && link({ ...route, page: `${page - 1}` }, "Previous"),
    page < pages && link({ ...route, page: `${page + 1}` }, "Next"),
  );
  const element = h("table", {}, h("thead", {}, h("tr", {}, ...head)), h("tbody", {}, ...body));
  return h("div", { class: "card" }, element, pages > 1 && pager);
}

/** @type {(a: string | number, b: string | number) => number} */
const compare = (a, b) => (typeof a === "string" ? COLLATOR.compare(a, `${b}`) : Number(b) - a);
