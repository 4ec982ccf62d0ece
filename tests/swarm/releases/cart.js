// A web server that logs JSON and sends itself requests. RELEASE selects its behavior.

const http = require("http");
const { randomUUID } = require("crypto");

const release = process.env.RELEASE;
const log = (level, fields) => console.log(JSON.stringify({ level, time: Date.now(), ...fields }));

const server = http.createServer((request, response) => {
  try {
    const cart = release === "undefined-cart" ? undefined : { price: 1 };
    log(50, { msg: `payment ${randomUUID()} was declined`, price: cart.price });
    if (release === "mentions-errors") {
      log(30, { msg: "batch done", error: null, errors: 0 });
      console.log('127.0.0.1 - - [30/Dec/2026:10:00:00 +0000] "GET /error.png HTTP/1.1" 404 153');
    }
  } catch (error) {
    console.error(error);
  }
  response.end();
});

log(30, { msg: "starting" });
server.listen(8080, release === "loopback" ? "127.0.0.1" : "0.0.0.0");
setInterval(() => http.get("http://127.0.0.1:8080/", (response) => response.resume()), 1000);
