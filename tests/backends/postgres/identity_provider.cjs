// A real OpenID provider on loopback: node identity_provider.cjs PORT APP_ORIGIN
// Its pages are replaced, because the bundled ones load a font from another site.
const http = require("node:http");
const { text } = require("node:stream/consumers");

const [port, app] = process.argv.slice(2);
const FORM = `<!doctype html><title>Provider</title><h1>Sign in</h1><form method="post">
  <label>Name <input name="name"></label> <button>Continue</button>
  <button name="cancel" value="1">Cancel</button></form>`;

const configuration = {
  clients: [
    { client_id: "notes", client_secret: "s3cret +/:", redirect_uris: [`${app}/auth/corp/callback`] },
    { client_id: "open", token_endpoint_auth_method: "none", redirect_uris: [`${app}/auth/open/callback`] },
  ],
  pkce: { required: () => true },
  features: { devInteractions: { enabled: false } },
  claims: { email: ["email", "email_verified"], profile: ["roles"] },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({
      sub,
      email: `${sub}@example.org`,
      email_verified: sub !== "unverified",
      roles: [sub === "root" ? "ops" : "operator"],
    }),
  }),
  renderError: (context, out) => {
    context.body = out.error;
  },
};

async function interact(provider, request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method === "GET") return response.setHeader("Content-Type", "text/html").end(FORM);
  const form = new URLSearchParams(await text(request));
  if (form.has("cancel")) return provider.interactionFinished(request, response, { error: "access_denied" });
  const accountId = form.get("name");
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  return provider.interactionFinished(request, response, result);
}

import(require.resolve("oidc-provider")).then(({ default: Provider }) => {
  const provider = new Provider(`http://127.0.0.1:${port}`, configuration);
  const serve = provider.callback();
  http
    .createServer((request, response) =>
      request.url.startsWith("/interaction/") ? interact(provider, request, response) : serve(request, response),
    )
    .listen(port, "127.0.0.1", () => console.log("listening"));
});
setTimeout(process.exit, 300_000);
