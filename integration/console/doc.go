// Package console tests the web console in headless Chromium, against real servers.
//
// The tests are Playwright specs in the directory specs, and TestConsole runs them. Their fixtures
// and assertions are in support/fixtures.js. Every test fails if a page throws an error, violates
// the Content-Security-Policy, or requests anything other than /v1 and the console's files.
//
// The directory demo fills servers with the data of an online shop, and takes screenshots of them.
// CONTRIBUTING.md has the commands.
package console
