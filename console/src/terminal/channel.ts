// The protocol of exec and attach: the first byte of each message names its stream.
import type { Terminal } from "@xterm/xterm";
import { openSocket } from "../api/stream";

const [STDIN, STDOUT, STDERR, STATUS, RESIZE] = [0, 1, 2, 3, 4];
/** Proxies close a silent connection. */
const KEEP_ALIVE_MS = 25_000;
const CHUNK_BYTES = 16 << 10;
export const SHELL = ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"];

/** Joins a terminal to a process, and returns why that has ended. */
export function connect(
  terminal: Terminal,
  path: string,
  signal: AbortSignal,
): Promise<{ text: string; lacksShell: boolean }> {
  const socket = openSocket(path, ["v5.channel.k8s.io", "v4.channel.k8s.io"], signal);
  let [text, status] = ["The server has refused the connection.", ""];
  function send(stream: number, data: string) {
    const bytes = new TextEncoder().encode(data);
    for (let at = 0; at < bytes.length && socket.readyState === WebSocket.OPEN; at += CHUNK_BYTES)
      socket.send(new Uint8Array([stream, ...bytes.subarray(at, at + CHUNK_BYTES)]));
  }
  const resize = () => send(RESIZE, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }));
  const [listeners, timer] = [
    [terminal.onData((data) => send(STDIN, data)), terminal.onResize(resize)],
    setInterval(resize, KEEP_ALIVE_MS),
  ];
  socket.onopen = () => {
    text = "The connection broke.";
    resize();
    // The prompt of a running shell has been printed already.
    if (path.includes("/attach?")) send(STDIN, "\r");
    terminal.focus();
  };
  socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
    const bytes = new Uint8Array(data);
    if (bytes[0] === STDOUT || bytes[0] === STDERR) terminal.write(bytes.subarray(1));
    else if (bytes[0] === STATUS) status += new TextDecoder().decode(bytes.subarray(1));
  };
  return new Promise((resolve) => {
    socket.onclose = () => {
      clearInterval(timer);
      for (const listener of listeners) listener.dispose();
      const lacksShell = /executable file.* not found|no such file or directory/i.test(status);
      if (status)
        text = lacksShell
          ? "This image has no shell."
          : ((JSON.parse(status) as { message?: string }).message ?? "The shell has ended.");
      resolve({ text, lacksShell });
    };
  });
}
