// The form that asks for a token.

import { token } from "./api.js";
import { h } from "./dom.js";
import { emptyState } from "./widgets.js";

/**
 * @param {Problem} problem
 * @param {() => void} retry
 */
export function loginForm({ error, message }, retry) {
  const input = h("input", { type: "password", autocomplete: "off", required: "" });
  const form = h("form", {}, h("label", { class: "grow" }, "Token", input), h("button", {}, "Connect"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    token.set(input.value.trim());
    retry();
  });
  const isFirstVisit = error === "token" && !token.get();
  return emptyState(
    error === "token" ? "This node needs a token" : "Access denied",
    h(
      "p",
      {},
      "Paste a token from its token file, or one that your application has signed. The token stays in this tab, and is never part of a link.",
    ),
    form,
    !isFirstVisit && h("p", { role: "alert", class: "bad" }, message),
  );
}
