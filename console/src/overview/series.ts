import type { Usage } from "../api/insight";

const STEP_SECONDS = 15;
/** A sample holds for so long. Nodes do not take theirs at the same moment. */
const HOLD_SECONDS = 40;

/** The times of the last hour, with the sums of cores and of bytes. `null` is a time without samples. */
export function sumUp(all: Usage[]) {
  const end = Math.max(...all.map((usage) => usage.times.at(-1) ?? 0));
  const times = Array.from({ length: 3600 / STEP_SECONDS + 1 }, (_, at) => end - 3600 + at * STEP_SECONDS);
  const [cpu, memory] = [times.map<number | null>(() => null), times.map<number | null>(() => null)];
  for (const usage of all) {
    let sample = -1;
    times.forEach((time, at) => {
      while ((usage.times[sample + 1] ?? Infinity) <= time) sample++;
      if (time - (usage.times[sample] ?? -Infinity) > HOLD_SECONDS) return;
      cpu[at] = (cpu[at] ?? 0) + (usage.cpuMicrocores[sample] ?? 0) / 1e6;
      memory[at] = (memory[at] ?? 0) + (usage.memoryBytes[sample] ?? 0);
    });
  }
  return { times, cpu, memory };
}
