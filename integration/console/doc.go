// Package console tests the web console in headless Chromium, against real servers.
//
// The tests are Playwright specs in the directory specs, and TestConsole runs them. Their fixtures
// and assertions are in support/fixtures.js. Every test fails if a page throws an error, violates
// the Content-Security-Policy, or requests anything other than /v1 and the console's files.
//
// The directory demo fills servers with the data of an online shop, and takes screenshots of them.
//
// # Commands
//
// The checks need Node.js 26 and npm. The specs and the screenshots also need /usr/bin/chromium, or
// the program that CHRONOS_TEST_CHROMIUM names. CHRONOS_BIN names another binary for the specs and
// the demo.
//
// .ci/console, which make lint includes, checks the formatting, and the types against openapi.yaml.
// .ci/console fix rewrites the formatting. This runs the specs, and -console.grep REGEXP selects
// some by file or title:
//
//	go test ./integration/console -short=false -count=1 -v
//
// make demo runs three secure brokers with the shop's data and traffic, until Ctrl-C. It prints the
// URL and the file with the password of admin. Consumer groups have members only if kcat is
// installed. It takes --single for one node, and --open for no security. Three secure brokers need
// Linux, because they listen on 127.0.0.1 to 127.0.0.3. With --files, an edit needs only a reload:
//
//	make demo ARGS='--files cmd/chronos/server/console/static'
//
// make screenshots saves each page in bin/screenshots, 1280 and 360 pixels wide, light and dark.
// The first command below selects pages, and the second replaces the images of the manual:
//
//	make screenshots ARGS="timeline mail='#/queues/emails'"
//	make screenshots ARGS='--manual --single --warm 660'
package console
