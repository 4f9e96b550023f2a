// Responses that go on: watches and logs.
import { untilLost } from "./connection.svelte";
import { ApiError } from "./errors";
import { send, withQuery } from "./http";
import { base64url } from "./oidc";
import { config, credentials } from "./session.svelte";

/** A container may write for ever without a line end. No event of a watch is this long. */
const LINE_MAX = 16 << 20;
const broken = () => new ApiError(0, "The connection broke.");
type Read = (path: string, accept: string, signal: AbortSignal, take: (bytes: Uint8Array) => void) => Promise<void>;

export function openSocket(path: string, protocols: string[], signal: AbortSignal): WebSocket {
  const socket = new WebSocket(location.origin.replace("http", "ws") + path, [
    `base64url.bearer.authorization.k8s.io.${base64url(credentials.token)}`,
    ...protocols,
  ]);
  const close = () => socket.close();
  socket.binaryType = "arraybuffer";
  signal.addEventListener("abort", close);
  socket.addEventListener("close", () => signal.removeEventListener("abort", close));
  return socket;
}

/** Loopback has no HTTP/2, and six streams would use up the connections of all tabs. */
const bySocket: Read = (path, accept, signal, take) =>
  new Promise((resolve, reject) => {
    const socket = openSocket(withQuery("/console/stream", { path, accept }), ["stream"], signal);
    let [code, refusal] = [0, ""];
    socket.onmessage = ({ data }: MessageEvent<string | ArrayBuffer>) => {
      try {
        if (typeof data === "string") code = Number(data);
        else if (code < 300) take(new Uint8Array(data));
        else refusal += new TextDecoder().decode(data);
      } catch (error) {
        reject(error);
        socket.close();
      }
    };
    socket.onclose = (end) =>
      code >= 300
        ? reject(ApiError.from(code, refusal))
        : end.code === 1000 && !signal.aborted
          ? resolve()
          : reject(broken());
  });

const byFetch: Read = async (path, accept, signal, take) => {
  const { body } = await send(path, { accept, signal });
  await body?.pipeTo(new WritableStream({ write: take })).catch((error: unknown) => {
    throw error instanceof ApiError ? error : broken();
  });
};

/** Passes each line to `take`, and returns when the server ends the response. */
export async function readLines(path: string, accept: string, signal: AbortSignal, take: (line: string) => void) {
  const decoder = new TextDecoder();
  let rest = "";
  signal.throwIfAborted();
  await (config.mode === "loopback" ? bySocket : byFetch)(path, accept, untilLost(signal), (bytes) => {
    const lines = decoder.decode(bytes, { stream: true }).split("\n");
    lines[0] = rest.length < LINE_MAX ? rest + lines[0] : rest;
    rest = lines.pop() ?? "";
    for (const line of lines) if (line) take(line);
  });
  if (rest) take(rest);
}
