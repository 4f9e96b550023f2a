/** The time in seconds, for ages that go on. */
export const clock = $state({ now: Date.now() / 1000 });
setInterval(() => (clock.now = Date.now() / 1000), 1000);
