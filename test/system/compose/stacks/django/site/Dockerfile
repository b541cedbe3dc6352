FROM python:3.13-slim
ENV DJANGO_SETTINGS_MODULE=shop.settings
COPY . /site
WORKDIR /site
EXPOSE 8000
