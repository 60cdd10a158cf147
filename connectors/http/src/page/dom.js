// Builds and updates elements. Nothing here parses HTML, so data cannot become markup.

/**
 * The node in which selected text begins. Asking for it during an update would force a layout.
 * @type {Node | null}
 */
let selected = null;
document.addEventListener("selectionchange", () => {
  const selection = getSelection();
  selected = selection?.type === "Range" ? selection.anchorNode : null;
});

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | false | undefined>} attributes
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "string") element.setAttribute(name, value);
  }
  element.append(...nodes(children));
  return element;
}

/**
 * Makes the content of `parent` equal to `children`. It changes only what differs, which preserves focus and selection.
 * Nodes are matched by `data-key`, or else by index. Listeners are not copied.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, ...children) {
  const old = new Map([...parent.childNodes].map((node, index) => [identity(node, index), node]));
  const wanted = new Set(nodes(children).map((node, index) => reuse(old.get(identity(node, index)), node)));
  for (const node of [...parent.childNodes]) if (!wanted.has(node)) node.remove();
  const inUse = selected ?? document.activeElement;
  /** @type {Node | null} */
  let next = parent.firstChild;
  for (const node of wanted) {
    // A node that moves loses focus and selection, so the others move around it.
    if (node === next || node.contains(inUse)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @param {Child[]} children */
function nodes(children) {
  return children.map((child) => (child instanceof Node ? child : new Text(child || "")));
}

/** @type {(node: Node, index: number) => string} */
const identity = (node, index) => `${node.nodeName} ${(node instanceof HTMLElement && node.dataset.key) || index}`;

/**
 * @param {Node | undefined} old
 * @param {Node} model
 */
function reuse(old, model) {
  if (!old || old.isEqualNode(model)) return old ?? model;
  if (old instanceof Element && model instanceof Element) {
    for (const name of old.getAttributeNames()) if (!model.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of model.attributes) old.setAttribute(name, value);
    patch(old, ...model.childNodes);
  } else {
    old.nodeValue = model.nodeValue;
  }
  return old;
}
