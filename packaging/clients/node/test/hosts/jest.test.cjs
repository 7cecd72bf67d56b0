const play = require('./scenario.cjs');

jest.setTimeout(60_000);

test('with real timers', () => play());

test("with Jest's fake timers", () => {
  jest.useFakeTimers();
  return play();
});
