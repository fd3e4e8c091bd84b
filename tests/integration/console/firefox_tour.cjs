// Signs in to the console in Firefox, runs a query, opens every page, and prints what it saw as JSON.
// Usage: node firefox_tour.cjs FIREFOX ENDPOINT QUERY

const puppeteer = require("puppeteer-core");

const [executablePath, endpoint, query] = process.argv.slice(2);
const TIMEOUT_MS = 180_000;

async function tour(page) {
  const problems = [];
  const texts = (selector) => page.$$eval(selector, (all) => all.map((each) => each.textContent));
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => problems.push(String(error)));
  page.on("console", (message) => message.type() === "error" && problems.push(message.text()));

  await page.goto(`${endpoint}/console/`);
  await (await page.waitForSelector("input")).type(process.env.FAUNA_SECRET);
  await page.locator("button::-p-text(Connect)").click();
  await (await page.waitForSelector(">>> .cm-content")).click();
  await page.keyboard.type(query);
  await page.locator("button:has(kbd)").click(); // Run
  await page.waitForSelector("tbody tr, [role=alert]");
  const result = await texts("tbody tr, [role=alert]");

  const pages = await texts("nav a[title]");
  for (const title of pages) {
    await page.click(`nav a[title="${title}"]`);
    await page.waitForFunction((start) => document.title.startsWith(start), {}, title);
    await page.waitForSelector(".spinner", { hidden: true });
    problems.push(...(await texts("[role=alert]")));
  }
  return { result, pages, problems };
}

async function main() {
  // Firefox bypasses a proxy for loopback addresses, so an absent one blocks all other traffic.
  const extraPrefsFirefox = {
    "network.proxy.type": 1,
    "network.proxy.socks": "127.0.0.1",
    "network.proxy.socks_port": 1,
    "network.proxy.failover_direct": false,
  };
  const options = { executablePath, extraPrefsFirefox, timeout: TIMEOUT_MS };
  const browser = await puppeteer.launch({ browser: "firefox", ...options });
  try {
    console.log(JSON.stringify(await tour(await browser.newPage())));
  } finally {
    await browser.close();
  }
}

main();
