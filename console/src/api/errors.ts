import { dig } from "./types";

/** A failed request. The code is 0 if there was no response. */
export class ApiError extends Error {
  constructor(
    readonly code: number,
    message: string,
  ) {
    super(message);
  }

  static from(code: number, body: string): ApiError {
    let message: unknown = body.slice(0, 2000);
    try {
      message = dig(JSON.parse(body), "message") ?? message;
    } catch {
      // Proxies and health checks respond in plain text.
    }
    return new ApiError(code, String(message || `The server responded with ${code}.`));
  }
}

export const hasCode = (error: unknown, ...codes: number[]) => error instanceof ApiError && codes.includes(error.code);
export const isTransient = (error: unknown) => hasCode(error, 0, 429, 502, 503, 504);
export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** A handler of rejections that takes these codes for "there is none". */
export const ignore =
  (...codes: number[]) =>
  (error: unknown): undefined => {
    if (!hasCode(error, ...codes)) throw error;
  };
