from fastapi import Depends, FastAPI, HTTPException, Request
from fastapi.security import OAuth2PasswordBearer

app = FastAPI()
bearer = OAuth2PasswordBearer(tokenUrl="token")


@app.get("/users/me/")
def me(request: Request, token: str = Depends(bearer)):
    if token != "quail":
        raise HTTPException(403, f"unknown token {token}")
    return {"user": token, "url": str(request.url)}
