// Runs in terminal.html, whose policy lets xterm.js write style elements.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";

export type ScreenWindow = Window & { terminal?: Terminal };

const style = getComputedStyle(document.body);
const terminal = new Terminal({
  fontFamily: style.getPropertyValue("--mono"),
  fontSize: 14,
  scrollback: 10_000,
  minimumContrastRatio: 4.5,
  theme: { background: style.backgroundColor, foreground: style.color },
});
// A container's output must not become a link.
terminal.parser.registerOscHandler(8, () => true);
const fit = new FitAddon();
terminal.loadAddon(fit);
terminal.open(document.body);
fit.fit();
addEventListener("resize", () => fit.fit());
(window as ScreenWindow).terminal = terminal;
